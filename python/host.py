"""Entry point of a Python service's process. The node starts it with a socket as file descriptor 3."""

import sys

if __name__ == "__main__":
    if sys.version_info < (3, 9):  # noqa: UP036
        sys.exit("Python services need Python 3.9 or later, but this node has " + sys.version.split()[0])

    from layers._host import main

    main()
