"""The minikafka command."""

import os
import signal
import subprocess
import sys

from ._binary import MiniKafkaError, binary_path


def main() -> None:
    try:
        path = binary_path()
    except MiniKafkaError as error:
        sys.exit(str(error))
    if sys.platform == "win32":  # Windows cannot replace a process.
        signal.signal(signal.SIGINT, lambda *_: None)  # The child also receives Ctrl-C.
        sys.exit(subprocess.call([str(path), *sys.argv[1:]]))
    else:
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # Python ignores it, which the binary would inherit.
        os.execv(path, ["minikafka", *sys.argv[1:]])


if __name__ == "__main__":
    main()
