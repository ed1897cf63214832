"""The profile benchmark; see load-tests/README.md. Needs Linux and Go.

`run` prints JSON lines, and exits with 1 on a wrong total.
"""
import argparse
import base64
import contextlib
import itertools
import json
import re
import resource
import subprocess
import sys
import tempfile
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from pathlib import Path

from harness import launch

INTERVAL_SECONDS = 15
RETRIES_MAX = 120
FLAGS = '--compactor.interval=1s', '--compactor.delete-delay=1s'


def report(**figures: object) -> None:
    print(json.dumps({key: round(value, 3) if isinstance(value, float) else value for key, value in figures.items()}), flush=True)


def fetch(url: str, message: object = None) -> bytes:
    """Gets a URL, or posts JSON to it. Retries while the server asks for that."""
    body = None if message is None else json.dumps(message).encode()
    for _ in range(RETRIES_MAX):
        try:
            with urllib.request.urlopen(urllib.request.Request(url, body, {'Content-Type': 'application/json'}), timeout=600) as reply:
                return bytes(reply.read())
        except urllib.error.HTTPError as error:
            if error.code not in (429, 503):
                raise SystemExit(f'{url}: {error.code} {error.read(300)!r}') from error
            time.sleep(1)
    raise SystemExit(f'{url}: refused {RETRIES_MAX} times')


def record(args: argparse.Namespace) -> None:
    """Save the profiles of a Go program every 15 seconds."""
    args.data.mkdir(parents=True, exist_ok=True)
    for number in range(1, args.seconds // INTERVAL_SECONDS + 1):
        for kind, path in ('cpu', f'profile?seconds={INTERVAL_SECONDS}'), ('heap', 'heap'), ('goroutine', 'goroutine'):
            (args.data / f'{kind}-{number}.pb.gz').write_bytes(fetch(f'{args.url}/{path}'))


def files_by_kind(data: Path) -> dict[str, list[Path]]:
    names = (re.fullmatch(r'(.+)-(\d+)\.pb\.gz', path.name) for path in data.iterdir() if path.stat().st_size)
    kinds: dict[str, list[Path]] = {}
    for name in sorted(filter(None, names), key=lambda name: (name[1], int(name[2]))):
        kinds.setdefault(name[1], []).append(data.absolute() / name[0])
    if not kinds:
        raise SystemExit(f'{data} has no files named KIND-N.pb.gz')
    return kinds


@contextlib.contextmanager
def loaded(binary: Path, files: list[Path]) -> Iterator[launch.Sextant]:
    """Yields a new server that has the files in compacted blocks."""
    labels = [{'name': 'service_name', 'value': 'bench'}, {'name': 'pod', 'value': 'bench-0'}]
    with launch.start(binary, *FLAGS) as sextant:
        for number, path in enumerate(files):
            sample = {'rawProfile': base64.b64encode(path.read_bytes()).decode(), 'ID': str(number)}
            fetch(f'{sextant.url}/push.v1.PusherService/Push', {'series': [{'labels': labels, 'samples': [sample]}]})
        urllib.request.urlopen(f'{sextant.url}/api/v1/admin/flush?compact=true', data=b'', timeout=600).close()
        # The compactor deletes the blocks that it replaced.
        time.sleep(4)
        yield sextant


def measure_size(binary: Path, kind: str, files: list[Path]) -> None:
    with loaded(binary, files) as sextant:
        stored = sum(path.stat().st_size for path in sextant.objects.rglob('*') if path.is_file())
    gzipped = sum(path.stat().st_size for path in files)
    report(kind=kind, profiles=len(files), gzipped_bytes=gzipped, stored_bytes=stored, stored_over_gzipped=stored / gzipped)


def server_cpu(pid: int) -> float:
    """Seconds, from the process's CPU clock, since /proc counts in ticks of 10 ms."""
    return time.clock_gettime(~pid << 3 | 2)


def pprof(program: str, *arguments: object) -> tuple[str, float]:
    """Returns the output and the CPU seconds."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run([program, '-symbolize=none', *map(str, arguments)], capture_output=True, text=True, check=False)
    if done.returncode:
        raise SystemExit(f'pprof: {done.stderr[-1000:]}')
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return done.stdout, after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def last_type(program: str, file: Path) -> tuple[str, int]:
    """The name and total of a file's last sample type."""
    types, *samples = pprof(program, '-raw', file)[0].partition('Samples:\n')[2].partition('\nLocations')[0].splitlines()
    values = (re.match(r'[-\d ]*?(-?\d+):', line) for line in samples)
    return types.split()[-1].partition('/')[0], sum(int(value[1]) for value in values if value)


def measure_merge(binary: Path, kind: str, distinct: list[Path], count: int, repeats: int) -> bool:
    """Returns whether both programs found the same total."""
    files = list(itertools.islice(itertools.cycle(distinct), count))
    # The tool's own path leaves out the time of the `go` command.
    program = subprocess.run(['go', 'tool', '-n', 'pprof'], capture_output=True, text=True, check=True).stdout.strip()
    with tempfile.TemporaryDirectory() as directory, loaded(binary, files) as sextant:
        theirs, ours = Path(directory, 'theirs.pb.gz'), Path(directory, 'ours.pb.gz')
        pprof_cpu = pprof(program, '-proto', f'-output={theirs}', *files)[1]
        name, expected = last_type(program, theirs)
        types = json.loads(fetch(f'{sextant.url}/querier.v1.QuerierService/ProfileTypes', {}))['profileTypes']
        query = next(one['ID'] for one in types if one['sampleType'] == name)
        # pprof adds up gauges too, which Sextant would average.
        url = f'{sextant.url}/pyroscope/render?' + urllib.parse.urlencode({'query': query, 'from': 0, 'format': 'pprof', 'aggregation': 'sum'})
        times = []
        for _ in range(repeats + 1):
            before = server_cpu(sextant.pid)
            ours.write_bytes(fetch(url))
            times.append(server_cpu(sextant.pid) - before)
        total, mean = last_type(program, ours)[1], sum(times[1:]) / repeats
    report(kind=kind, merged=count, distinct=len(set(files)), pprof_cpu_s=pprof_cpu, first_cpu_s=times[0], cpu_s=mean,
           first_cpu_over_pprof=times[0] / pprof_cpu, cpu_over_pprof=mean / pprof_cpu, total=total, right=total == expected)
    return total == expected


def run(args: argparse.Namespace) -> None:
    """Measure the stored size of the profiles, and the CPU time to merge them."""
    kinds = files_by_kind(args.data)
    for kind, files in [*kinds.items(), ('all', list(itertools.chain(*kinds.values())))]:
        measure_size(args.sextant, kind, files)
    results = [measure_merge(args.sextant, kind, files, args.merge, args.repeats) for kind, files in kinds.items() if args.merge]
    if not all(results):
        sys.exit(1)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    commands = parser.add_subparsers(required=True, metavar='COMMAND')
    option = {}
    for action in record, run:
        command = commands.add_parser(action.__name__, help=action.__doc__, description=action.__doc__)
        command.set_defaults(action=action)
        command.add_argument('data', type=Path, help='the directory of the files KIND-N.pb.gz')
        option[action.__name__] = command.add_argument
    option['record']('--url', required=True, help='such as http://127.0.0.1:6060/debug/pprof')
    option['record']('--seconds', type=int, default=3600)
    option['run']('--sextant', type=Path, required=True, metavar='BINARY')
    option['run']('--merge', type=int, default=1000, help='profiles of each kind to merge; 0 skips merging')
    option['run']('--repeats', type=int, default=5, help='queries after the first')
    args = parser.parse_args()
    args.action(args)


if __name__ == '__main__':
    main()
