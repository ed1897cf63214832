// Uses the CPU in a function without a frame of its own, and in the runtime.
package main

var sink int
var garbage []byte

//go:noinline
func spin(rounds int) {
	for i := 0; i < rounds; i++ {
		sink += i
	}
}

type cart struct{}

//go:noinline
func (*cart) total() { spin(100000) }

//go:noinline
func allocate() { garbage = make([]byte, 100000) }

func main() {
	for {
		new(cart).total()
		allocate()
	}
}
