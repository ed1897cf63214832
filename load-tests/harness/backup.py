"""The bytes that a second backup copies after 1% of new data; see load-tests/README.md. Prints a JSON line."""
import argparse
import json
import os
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from harness import launch, programs, remote_write
from harness.traces import otlp, workload

ROUNDS = 100
ROUND_SECONDS = 600
SCRAPE_SECONDS = 15
SERIES_PER_POD, LINES_PER_POD, SPANS_PER_POD = 10, 50, 10
COPIED_PERCENT_MAX = 3
FLAGS = '--compactor.interval=1d', '--ruler.builtin-rules=off'
CHECKS = ("select count(*), sum(value) from samples where name = 'queue_length'",
          'select count(*), sum(length(line)) from logs', 'select count(*), sum(duration_ns) from spans')


def post(url: str, body: bytes, content_type: str) -> bytes:
    with urllib.request.urlopen(urllib.request.Request(url, body, {'Content-Type': content_type}), timeout=600) as reply:
        return bytes(reply.read())


def write_round(sextant: launch.Sextant, shop: workload.Shop, pods: int, start: int) -> None:
    draw = shop.rng
    times = range(start, start + ROUND_SECONDS, SCRAPE_SECONDS)
    labels = [{'namespace': 'shop', 'pod': f'pod-{pod}'} for pod in range(pods)]
    remote_write.send([sextant.url], (
        (pod | {'__name__': 'queue_length', 'queue': str(queue)}, remote_write.samples((at, draw.randrange(1000)) for at in times))
        for pod in labels for queue in range(SERIES_PER_POD)))
    streams = [{'stream': pod, 'values': [[str((start + line) * 10**9), f'order={draw.getrandbits(64):x} paid in {draw.randrange(900)}ms']
                                          for line in range(LINES_PER_POD)]} for pod in labels]
    post(f'{sextant.url}/loki/api/v1/push', json.dumps({'streams': streams}).encode(), 'application/json')
    spans = [span for trace in shop.traces(pods * SPANS_PER_POD, start * 10**9) for span in trace]
    post(sextant.otlp_url, otlp.encode_body(spans), 'application/x-protobuf')


def run(binary: Path, *arguments: str) -> None:
    env = {name: value for name, value in os.environ.items() if not name.startswith('SEXTANT_')}
    subprocess.run([binary.absolute(), *arguments], env=env, stdout=subprocess.DEVNULL, check=True)


def back_up(binary: Path, sextant: launch.Sextant, backups: Path) -> int:
    """Returns the size of the files that the command has created or rewritten."""
    def files() -> set[tuple[Path, int]]:
        return {(path, path.stat().st_mtime_ns) for path in backups.rglob('*') if path.is_file()}

    before = files()
    run(binary, 'backup', str(backups), f'--url={sextant.url}', f'--data-dir={sextant.objects.parent}')
    return sum(path.stat().st_size for path, _ in files() - before)


def answers(sextant: launch.Sextant) -> list[bytes]:
    return [post(f'{sextant.url}/api/v1/sql?format=csv', check.encode(), 'text/plain') for check in CHECKS]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument('sextant', type=Path)
    parser.add_argument('--pods', type=int, default=100)
    parser.add_argument('--flush-every', type=int, default=10, metavar='ROUNDS')
    args = parser.parse_args()
    shop = workload.Shop(1)
    origin = int(time.time()) - (ROUNDS + 1) * ROUND_SECONDS - workload.WINDOW_SECONDS
    with tempfile.TemporaryDirectory(prefix='sextant-backup-') as directory:
        backups, restored = Path(directory, 'backups'), Path(directory, 'restored')
        with launch.start(args.sextant, *FLAGS) as sextant:
            for number in range(ROUNDS):
                write_round(sextant, shop, args.pods, origin + number * ROUND_SECONDS)
                if (number + 1) % args.flush_every == 0:
                    sextant.flush()
            first = back_up(args.sextant, sextant, backups)
            write_round(sextant, shop, args.pods, origin + ROUNDS * ROUND_SECONDS)
            second = back_up(args.sextant, sextant, backups)
            expected = answers(sextant)
        run(args.sextant, 'restore', str(backups), f'--data-dir={restored}')
        with launch.start(args.sextant, *FLAGS, data=restored) as sextant:
            if answers(sextant) != expected:
                raise SystemExit('the restore has other rows')
    programs.report(first_bytes=first, second_bytes=second, percent=100 * second / first)
    if 100 * second > COPIED_PERCENT_MAX * first:
        raise SystemExit(f'the second backup copied more than {COPIED_PERCENT_MAX}%')


if __name__ == '__main__':
    main()
