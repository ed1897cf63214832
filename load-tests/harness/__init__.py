"""The benchmarks that `load-tests/bench` runs. They use servers only as clients, and read /proc."""
