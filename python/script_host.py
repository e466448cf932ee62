"""Entry point of `p2p exec --script`. The node starts it with sockets as the file descriptors 3 and 4."""

import sys

if __name__ == "__main__":
    if sys.version_info < (3, 9):  # noqa: UP036
        sys.exit("Python scripts need Python 3.9 or later, but this node has " + sys.version.split()[0])

    from layers._script_host import main

    main()
