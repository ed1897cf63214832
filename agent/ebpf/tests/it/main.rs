//! The eBPF sources, observing real programs that each test starts.

mod profiling;
mod sockets;
mod tracer;
