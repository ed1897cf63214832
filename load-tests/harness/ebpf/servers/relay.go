// Usage: relay PORT [UPSTREAM_PORT [go|go-spawn|go-pool]]. Without an upstream, it responds after up to 20 ms.
package main

import (
	"log"
	"math/rand"
	"net/http"
	"os"
	"time"
)

func call(path string) {
	response, err := http.Get("http://127.0.0.1:" + os.Args[2] + path)
	if err != nil {
		log.Fatal(err)
	}
	response.Body.Close()
}

var jobs = make(chan func())

// relay calls from the handler, from a new goroutine, or from a pool that grows on demand.
func relay(path string) {
	done := make(chan struct{})
	job := func() { call(path); close(done) }
	switch os.Args[len(os.Args)-1] {
	case "go-spawn":
		go job()
	case "go-pool":
		select {
		case jobs <- job:
		default:
			go func() {
				for next := job; ; next = <-jobs {
					next()
				}
			}()
		}
		// The worker takes other jobs while this request is open.
		defer time.Sleep(10 * time.Millisecond)
	default:
		job()
	}
	<-done
}

func main() {
	hasUpstream := len(os.Args) > 2
	go func() {
		for ; hasUpstream; time.Sleep(50 * time.Millisecond) {
			call("/timer")
		}
	}()
	log.Fatal(http.ListenAndServe("127.0.0.1:"+os.Args[1], http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		time.Sleep(time.Duration(rand.Intn(20)) * time.Millisecond)
		if hasUpstream {
			relay(r.URL.Path)
		}
	})))
}
