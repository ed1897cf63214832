"""The options and the course of a benchmark that runs on several kinds of data."""
import argparse
import re
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from harness.compare.targets import Ratio, markdown


def file(text: str) -> Path:
    if not Path(text).is_file():
        raise argparse.ArgumentTypeError(f'{text} is not a file')
    return Path(text)


def parse(parser: argparse.ArgumentParser) -> argparse.Namespace:
    """Adds the common options. Those after `--` become `flags`."""
    parser.add_argument('sextant', type=file, help='the binary to measure')
    parser.add_argument('--queries', type=re.compile, default='', metavar='REGEX', help='run the queries whose names match')
    parser.add_argument('--rounds', type=int, default=5, help='of each warm query and each start (default: %(default)s)')
    parser.add_argument('--warm-only', action='store_true', help='skip the restarts')
    parser.add_argument('--data', type=Path, metavar='DIR', help="keep each system's store here, and reuse it until the program changes")
    end = sys.argv.index('--') if '--' in sys.argv else len(sys.argv)
    args = parser.parse_args(sys.argv[1:end])
    args.flags = sys.argv[end + 1:]
    if args.rounds < 1:
        parser.error('--rounds must be at least 1')
    return args


def run(titles: list[str], compare: Callable[[str, Path], tuple[list[Ratio], list[str]]]) -> None:
    """`compare` gets a title and a temporary directory, and returns ratios and problems. Any problem fails the command."""
    ratios, problems = {}, []
    for title in titles:
        with tempfile.TemporaryDirectory(prefix='sextant-bench-') as scratch:
            ratios[title], found = compare(title, Path(scratch))
        # A later one may end the run.
        for problem in found:
            print(f'{title}, {problem}', file=sys.stderr, flush=True)
        problems += found
    if ratios := {title: found for title, found in ratios.items() if found}:
        print(markdown(ratios), flush=True)
    sys.exit(f'{len(problems)} queries were refused or had wrong results' if problems else 0)
