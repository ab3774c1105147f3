import platform
import sys
from pathlib import Path


class MiniKafkaError(RuntimeError):
    """The broker failed to start, or rejected a request."""


def binary_path() -> Path:
    """Returns the path of the minikafka executable in this package."""
    # pip checks a wheel's platform, but an environment can be copied to another host.
    machine = platform.machine().lower()
    arch = {"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine)
    system = "windows" if sys.platform == "win32" else sys.platform
    # Python for amd64 also runs on Windows for arm64, whose machine name it may report.
    for candidate in [arch, "amd64"] if system == "windows" else [arch]:
        name = "minikafka.exe" if system == "windows" else "minikafka"
        path = Path(__file__).with_name(f"{system}-{candidate}") / name
        if path.exists():
            return path
    raise MiniKafkaError(
        f"this installation of minikafka has no binary for {system}/{arch}; install the wheel for this platform. "
        "Wheels exist for Linux, macOS and Windows on amd64 and arm64"
    )
