"""Runs the measurements of the results pages, and writes a Markdown report and a log for each; see load-tests/README.md.

It goes on after a failure, and then exits with 1.
"""
import argparse
import contextlib
import json
import os
import platform
import re
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import IO

from harness.compare.report import grid
from harness.results.plan import FURTHER, PLAN, Measurement

LOAD_TESTS = Path(__file__).resolve().parents[2]
INPUTS = {'release': 'a release build of an earlier version', 'pod-logs': 'a directory of real *.log files',
          'profiles': 'a directory from `bench profiles record`', 'rules': 'a directory of rule files'}
BINARIES = {'sextant': 'sextant', 'agent': 'sextant-agent', 'tests': 'sextant-load-tests', 'xtask': 'xtask', 'binaries': ''}
SHOWN = {'bench': 'load-tests/bench', 'load-tests': 'load-tests', 'tests': 'sextant-load-tests', 'xtask': 'xtask', 'cargo': 'cargo'}
PLACEHOLDER = re.compile(r'\{([a-z-]+)\}')
# A command is stopped after this multiple of its measurement's estimate, so that it cannot take the time of all others.
PATIENCE, PATIENCE_MINUTES_MIN = 3, 6
STOP_SECONDS = 30


def selected(names: list[str]) -> list[Measurement]:
    found: list[Measurement] = []
    for name in names:
        matches = [one for one in PLAN if name in (one.name, one.page, 'timed' if one.is_timed else 'counted')]
        matches += [one for one in FURTHER if name in (one.name, 'further')]
        if not matches:
            raise SystemExit(f'{name!r} selects no measurement; see --list')
        found += [one for one in matches if one not in found]
    return found


def located(args: argparse.Namespace, scratch: Path, name: str) -> str:
    paths = {'bench': LOAD_TESTS / 'bench', 'load-tests': LOAD_TESTS, 'scratch': scratch}
    paths |= {key: args.binaries / file for key, file in BINARIES.items()}
    paths |= {key: getattr(args, key.replace('-', '_')) for key in INPUTS}
    if not (path := paths.get(name, shutil.which(name))):
        raise FileNotFoundError(f'it needs --{name}' if name in INPUTS else f'it needs {name} on the PATH')
    if not os.path.exists(path):
        raise FileNotFoundError(f'{path} does not exist')
    return os.path.abspath(path)


def execute(words: list[str], scratch: Path, seconds: float, output: IO[str], log: IO[str]) -> int:
    """Runs a command in a process group of its own, so that no server outlives it and disturbs the next one."""
    with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=output, stderr=log, cwd=LOAD_TESTS.parent,
                          env=os.environ | {'TMPDIR': str(scratch)}, start_new_session=True) as process:
        try:
            return process.wait(seconds)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGTERM)
                for _ in range(STOP_SECONDS):
                    time.sleep(1)
                    process.poll()
                    os.killpg(process.pid, 0)
                os.killpg(process.pid, signal.SIGKILL)


def tabulated(outputs: list[str]) -> str:
    """Keeps text as it is, and gathers JSON lines with the same fields in one table."""
    texts: list[str] = []
    tables: dict[tuple[str, ...], list[list[str]]] = {}
    for number, output in enumerate(outputs, 1):
        for line in ['', *output.strip('\n').splitlines()]:
            try:
                figures = ({'command': number} if len(outputs) > 1 else {}) | json.loads(line)
            except (ValueError, TypeError):
                texts.append(line)
            else:
                tables.setdefault(tuple(figures), []).append([str(value) for value in figures.values()])
    return '\n'.join(['\n'.join(texts).strip('\n'), *(grid([list(fields), *rows]) for fields, rows in tables.items())]).strip('\n')


def measure(args: argparse.Namespace, one: Measurement, build: str) -> list[str]:
    """Writes the report, and returns the failures."""
    began, load = time.monotonic(), os.getloadavg()[0]
    commands = [' '.join(re.sub(r'\[(.*?)\|(.*?)\]', r'\2' if args.smoke else r'\1', command).split()) for command in one.commands]
    outputs, failures = [], []
    with (tempfile.TemporaryDirectory(prefix='sextant-', ignore_cleanup_errors=True) as directory,
          open(args.out / f'{one.page}.{one.name}.log', 'w') as log):
        scratch = Path(directory)
        # Some peers run as another user.
        scratch.chmod(0o711)
        for number, command in enumerate(commands, 1):
            with tempfile.TemporaryFile('w+', errors='replace') as output:
                try:
                    words = [PLACEHOLDER.sub(lambda name: located(args, scratch, name[1]), word) for word in shlex.split(command)]
                    if status := execute(words, scratch, 60 * max(PATIENCE * one.minutes, PATIENCE_MINUTES_MIN), output, log):
                        failures.append(f'command {number} exited with {status}')
                except subprocess.TimeoutExpired as error:
                    failures.append(f'command {number} was stopped after {error.timeout / 60:.0f} minutes')
                except OSError as error:
                    failures.append(f'command {number} did not run: {error}')
                output.seek(0)
                outputs.append(output.read())
    shown = ['    ' + PLACEHOLDER.sub(lambda name: SHOWN.get(name[1]) or name[1].upper(), command) for command in commands]
    method = (f'This ran {build} for {(time.monotonic() - began) / 60:.1f} minutes, on {len(os.sched_getaffinity(0))} cores '
              f'with Linux {platform.release()}. The load average before it was {load:.1f}.')
    parts = [f'## {one.name}', '\n'.join(shown), method, *(f'**Failed:** {failure}.' for failure in failures), tabulated(outputs)]
    (args.out / f'{one.page}.{one.name}.md').write_text('\n\n'.join(parts) + '\n')
    return failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument('names', nargs='*', help='measurements, pages, or the groups timed, counted and further (default: timed counted)')
    parser.add_argument('--skip', nargs='+', default=[], metavar='NAME')
    parser.add_argument('--binaries', type=Path, default=Path('target/release'), help='has sextant, sextant-agent, sextant-load-tests and xtask')
    parser.add_argument('--out', type=Path, default=Path('target/results'))
    for name, purpose in INPUTS.items():
        parser.add_argument(f'--{name}', type=Path, help=purpose)
    parser.add_argument('--list', action='store_true', help='only print the measurements')
    parser.add_argument('--smoke', action='store_true', help='use little data, to try the commands and peers')
    args = parser.parse_intermixed_args()
    names = args.names or ['timed', 'counted', *(['further'] if args.list else [])]
    chosen = [one for one in selected(names) if one not in selected(args.skip)]
    if args.list:
        rows = [[one.name, one.page, 'further' if one in FURTHER else 'timed' if one.is_timed else 'counted', str(one.minutes)] for one in chosen]
        print(grid([['measurement', 'page', 'group', 'minutes'], *rows, ['all', '', '', str(sum(one.minutes for one in chosen))]]))
        return
    if not (binary := args.binaries.absolute() / 'sextant').exists():
        parser.error(f'{binary} does not exist')
    build = subprocess.run([binary, '--version'], capture_output=True, text=True, check=True).stdout.strip()
    args.out.mkdir(parents=True, exist_ok=True)
    failed = []
    for one in chosen:
        print(time.strftime('%T'), one.name, end=': ', flush=True)
        failures = measure(args, one, build)
        print('; '.join(failures) or 'done', flush=True)
        if failures:
            failed.append(one.name)
    sys.exit(f'failed: {" ".join(failed)}; see the logs in {args.out}' if failed else 0)


if __name__ == '__main__':
    main()
