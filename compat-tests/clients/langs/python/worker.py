"""Shared code of the Python workers: argument parsing, stdout events and sample records."""

import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor


class Worker:
    """Parses the command line and runs the function of the requested role."""

    def __init__(self):
        self.role = sys.argv[1]
        self.args = dict(a.split("=", 1) for a in sys.argv[2:])
        self.stopping = threading.Event()
        threading.Thread(target=self._watch_stdin, daemon=True).start()

    def _watch_stdin(self):
        for line in sys.stdin:
            if line.strip() == "leave":
                self.stopping.set()

    def auth_methods(self):
        """Returns (mechanism, protocol, address) for each requested authentication method."""
        return [method.split("@") for method in self.args["auth"].split(",")]

    def __getattr__(self, name):
        return self.args[name]

    def run(self, roles):
        roles[self.role](self)
        emit("left")


def run_concurrently(work, items):
    """Calls work on each item in its own thread and re-raises the first exception."""
    with ThreadPoolExecutor(len(items)) as pool:
        list(pool.map(work, items))


ISOLATION_LEVELS = ("read_uncommitted", "read_committed")


def emit(*fields):
    sys.stdout.write(" ".join(str(w) for w in fields) + "\n")
    sys.stdout.flush()


def offset_ranges(offsets):
    """Yields (first, last) for each range of consecutive offsets."""
    first = last = None
    for offset in offsets:
        if last is not None and offset == last + 1:
            last = offset
            continue
        if first is not None:
            yield first, last
        first = last = offset
    if first is not None:
        yield first, last


PARTITIONS = 3


def records(run, start, count=60):
    """Returns the records of one run as (partition, key, value, headers, timestamp) tuples."""
    out = []
    for i in range(count):
        key = None if i % 5 == 0 else f"k{i}".encode()
        value = None if key is not None and i % 7 == 0 else b"" if i % 7 == 1 else f"{run} {i} ".encode() * (i * 20 + 1)
        headers = [("run", run.encode()), ("n", str(i).encode()), ("n", b"again"), ("empty", b"")]
        out.append((i % PARTITIONS, key, value, headers, start + i))
    return out


def compare(sent, read):
    """Compares two {run: records} dicts, including the order within each partition."""
    for run, want in sent.items():
        got = read.get(run, [])
        for p in range(PARTITIONS):
            w, g = [r for r in want if r[0] == p], [r for r in got if r[0] == p]
            if w != g:
                raise AssertionError(f"{run}, partition {p}: wrote {len(w)} records, read {len(g)}; first difference: "
                                     f"{next(((a, b) for a, b in zip(w, g, strict=False) if a != b), None)}")
    if set(read) != set(sent):
        raise AssertionError(f"read runs {set(read)}, wrote {set(sent)}")
    emit("compared", sum(len(r) for r in sent.values()))


def now_ms():
    return int(time.time() * 1000)


def require(condition, message):
    if not condition:
        raise AssertionError(message)


def eventually(message, read, want):
    """Polls until read() returns want. Apache Kafka responds before a change is visible."""
    deadline = time.time() + 10
    while read() != want:
        require(time.time() < deadline, f"{message}: {read()}, not {want}")
        time.sleep(0.02)
