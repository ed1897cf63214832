"""Repeats the lines of real log files."""
import functools
import itertools
import random
import re
from pathlib import Path

CHUNK_LINES = 20
FILE_LINES_MAX = 20_000
# The end of a long number or hexadecimal id. Its start stays, so that a Unix time remains plausible.
ID_END = re.compile(rb'(?<=[0-9a-f]{6})([0-9a-f]{3,})\b')
DIGITS = b'0123456789'


@functools.lru_cache(1 << 16)
def substitution(pod: str, repetition: int) -> bytes:
    return bytes.maketrans(DIGITS, bytes(random.Random(f'{pod} {repetition}').sample(DIGITS, len(DIGITS))))


class LogFile:
    """Each pod and each repetition has its own ids, since copies would compress too well and keep indexes small."""

    def __init__(self, path: Path) -> None:
        self.path = path

    @functools.cached_property
    def chunks(self) -> list[tuple[bytes, bytes]]:
        """A format string for some lines, and the ids that it takes."""
        with self.path.open(encoding='utf-8', errors='replace') as file:
            lines = [line.rstrip().encode() for line in itertools.islice(file, FILE_LINES_MAX) if line.strip()]
        if not lines:
            raise SystemExit(f'{self.path} has only blank lines')
        endless = itertools.cycle(lines)
        texts = (b'\n'.join(itertools.islice(endless, CHUNK_LINES)).replace(b'%', b'%%') for _ in range(0, len(lines), CHUNK_LINES))
        return [(b'%b'.join(parts[::2]), b' '.join(parts[1::2])) for parts in map(ID_END.split, texts)]

    def lines(self, pod: str, first: int, count: int) -> list[bytes]:
        number, skipped = divmod(first, CHUNK_LINES)
        found: list[bytes] = []
        while len(found) < skipped + count:
            repetition, index = divmod(number, len(self.chunks))
            text, ids = self.chunks[index]
            found += (text % tuple(ids.translate(substitution(pod, repetition)).split())).split(b'\n')
            number += 1
        return found[skipped:skipped + count]


@functools.cache
def files_in(directory: Path) -> list[LogFile]:
    if not (files := [LogFile(path) for path in sorted(directory.glob('*.log')) if path.stat().st_size]):
        raise SystemExit(f'{directory} has no *.log files with lines')
    return files
