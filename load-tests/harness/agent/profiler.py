"""The cost of the CPU profiler, with Redis, Node.js, Go and Python under load."""
import argparse
import contextlib
import ctypes
import json
import os
import platform
import re
import sys
import time
import urllib.parse
import urllib.request
from pathlib import Path

from harness import programs
from harness.programs import cpu_seconds, peak_mib, report

GO_PROGRAM = Path(__file__).resolve().parents[3] / 'agent/ebpf/tests/it/profiling/workload.go'
NODE_PROGRAM = 'setInterval(() => JSON.parse(JSON.stringify(Array.from({length: 9999}, (_, i) => ({id: `${i}`})))).sort(), 0)'
REDIS_CLIENT = '''
import socket, sys, time
time.sleep(1)
redis = socket.socket(socket.AF_UNIX)
redis.connect(sys.argv[1])
while True:
    redis.sendall(b"".join(b"ZADD scores %d player%d\\r\\n" % (time.time_ns() % 9973, i) for i in range(500)))
    redis.recv(1 << 20)
'''


def time_probes() -> None:
    """Makes the kernel time eBPF programs until this process exits."""
    bpf, enable_stats = {'x86_64': 321, 'aarch64': 280}[platform.machine()], 32
    if ctypes.CDLL(None).syscall(bpf, enable_stats, ctypes.byref(ctypes.c_uint32(0)), 4) < 0:
        raise SystemExit('cannot time eBPF programs; run as root')


def bpf_total(pid: int, field: str) -> int:
    """The sum of a field over the eBPF programs and maps of a process."""
    values: dict[str, int] = {}
    for info in Path(f'/proc/{pid}/fdinfo').iterdir():
        with contextlib.suppress(OSError):
            text = info.read_text()
            if (key := re.search(r'(map|prog)_id:\s*\d+', text)) and (value := re.search(rf'{field}:\s*(\d+)', text)):
                values[key[0]] = int(value[1])
    return sum(values.values())


def profile(args: argparse.Namespace, directory: Path, url: str) -> None:
    """Measure the CPU profiler's share of the CPU time that it observes. Needs root."""
    time_probes()
    with programs.running('go', 'build', '-o', directory / 'shop', GO_PROGRAM) as build:
        build.wait()
    commands: list[list[object]] = [
        ['redis-server', '--port', 0, '--unixsocket', directory / 'redis', '--save', ''],
        [sys.executable, '-c', REDIS_CLIENT, directory / 'redis'],
        ['node', '--perf-basic-prof', '--no-logfile-per-isolate', '--logfile=/dev/null', '-e', NODE_PROGRAM],
        [directory / 'shop'],
    ]
    with contextlib.ExitStack() as stack:
        pids = [stack.enter_context(programs.running(*command)).pid for command in commands]
        stack.callback(os.remove, f'/tmp/perf-{pids[2]}.map')
        flags = '--agent.host-metrics=false', '--agent.ebpf.profiling', f'--agent.ebpf.pids={",".join(map(str, pids))}'
        agent = stack.enter_context(programs.agent(args.agent, directory, url, *flags))

        def used() -> list[float]:
            return [sum(map(cpu_seconds, pids)), cpu_seconds(agent), bpf_total(agent, 'run_time_ns') / 1e9]

        # The first samples index the binaries.
        time.sleep(10)
        before = used()
        time.sleep(args.seconds)
        profiled, in_agent, in_kernel = (end - start for start, end in zip(before, used(), strict=True))
        sql = urllib.parse.urlencode({'q': 'select distinct service_name from profiles'})
        with urllib.request.urlopen(f'{url}/api/v1/sql?{sql}', timeout=120) as response:
            if len(services := json.load(response)) < len(commands):
                raise SystemExit(f'expected profiles of {len(commands)} services, found {services}')
        report(profiled_cpu_s=profiled, agent_cpu_s=in_agent, probe_cpu_ms=in_kernel * 1000, startup_cpu_s=before[1],
               percent=(in_agent + in_kernel) * 100 / profiled, peak_rss_mib=peak_mib(agent), maps_mib=bpf_total(agent, 'memlock') / 2**20)
