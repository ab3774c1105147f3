"""The launcher contract of docs/reference/test-kit.md."""

import json
import subprocess
import sys
import threading
import time
from collections import deque
from typing import IO, Any

from ._binary import MiniKafkaError, binary_path

_MAX_LOG_LINES = 1000
# This limit only detects hangs. It exceeds the broker's own limit for a shutdown.
_STOP_TIMEOUT_SECONDS = 90


class BrokerProcess:
    """One run of ``minikafka dev --fixture``."""

    def __init__(self, args: list[str]) -> None:
        # In its own process group, the broker remains available to the teardown that follows Ctrl-C.
        isolation: dict[str, Any]
        if sys.platform == "win32":
            isolation = {"creationflags": subprocess.CREATE_NEW_PROCESS_GROUP}
        else:
            isolation = {"start_new_session": True}
        command = [str(binary_path()), "dev", "--fixture", *args]
        pipe = subprocess.PIPE
        try:
            self._process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=pipe, **isolation)
        except OSError as error:
            raise MiniKafkaError(f"failed to start Mini Kafka: {error}") from error
        self._log: deque[tuple[float, str]] = deque(maxlen=_MAX_LOG_LINES)
        self._log_reader = threading.Thread(target=self._read_log, args=(self._process.stderr,), daemon=True)
        self._log_reader.start()

    def read_ready_line(self, timeout: float) -> dict[str, Any]:
        """Returns the ready line. If there is none after timeout seconds, it stops the process and raises."""
        expired = threading.Event()

        def expire() -> None:
            expired.set()
            self._request_exit()

        timer = threading.Timer(timeout, expire)
        timer.daemon = True
        timer.start()
        ready: dict[str, Any] = {}
        assert self._process.stdout
        try:
            with self._process.stdout as stdout:
                ready.update(json.loads(stdout.readline() or "{}"))
        finally:
            timer.cancel()
            is_ready = bool(ready) and not expired.is_set()
            if not is_ready:
                self.stop()
        if is_ready:
            return ready
        reason = f"not ready after {timeout} s" if expired.is_set() else f"exit status {self._process.returncode}"
        message = "".join(line for _, line in self._log if " level=INFO " not in line)
        raise MiniKafkaError(f"failed to start Mini Kafka ({reason}):\n{message.rstrip()}")

    def stop(self) -> None:
        """Stops the process, and waits until it has exited and its log is complete."""
        self._request_exit()
        try:
            self._process.wait(_STOP_TIMEOUT_SECONDS)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._log_reader.join(5)  # A child that another thread forked during the start may hold the pipe.

    def log_since(self, start: float) -> str:
        """Returns the log from the given value of time.monotonic() on."""
        return "".join(line for logged, line in self._log.copy() if logged >= start)

    def _request_exit(self) -> None:
        assert self._process.stdin
        self._process.stdin.close()
        # A forked child may keep the pipe open. Windows has no fork, and its terminate() allows no cleanup.
        if sys.platform != "win32":
            self._process.terminate()

    def _read_log(self, pipe: IO[bytes]) -> None:
        with pipe:
            for line in pipe:
                self._log.append((time.monotonic(), line.decode(errors="replace")))
