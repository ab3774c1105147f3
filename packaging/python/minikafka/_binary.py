import platform
import sys
from pathlib import Path


class MiniKafkaError(RuntimeError):
    """The broker failed to start, or an operation failed.

    Attributes:
        status: The HTTP status if the broker responded: 400 for an invalid argument, 409 for an operation that is
            impossible in the current state, and 504 for a timeout. Otherwise it is None.
    """

    def __init__(self, message: str, status: int | None = None) -> None:
        super().__init__(message)
        self.status = status


def binary_path() -> Path:
    """Returns the path of the minikafka executable in this package."""
    # pip checks a wheel's platform, but an environment can be copied to another host.
    machine = platform.machine().lower()
    arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    system = "windows" if sys.platform == "win32" else sys.platform
    name = "minikafka.exe" if system == "windows" else "minikafka"
    # macOS and Windows on arm64 also run programs for amd64, and Python may report either architecture there.
    for candidate in [arch, "arm64", "amd64"] if system in ("darwin", "windows") else [arch]:
        path = Path(__file__).with_name(f"{system}-{candidate}") / name
        if path.exists():
            return path
    raise MiniKafkaError(
        f"this installation of minikafka has no binary for {system}/{arch}; install the wheel for this platform. "
        "Wheels exist for Linux, macOS and Windows on amd64 and arm64"
    )
