//! The eBPF sources, observing real programs that each test starts.

mod profiling;
mod protocols;
mod sockets;
mod tracer;
