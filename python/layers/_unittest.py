"""Runs `python -m unittest` for `p2p test`, and has the test database emptied before each test."""

from __future__ import annotations

import os
import socket
import unittest

# A test may patch both.
_connect = socket.create_connection
_ADDRESS = os.environ.get("P2P_TEST_RESET")


class _Result(unittest.TextTestResult):
    def startTest(self, test: unittest.TestCase) -> None:
        if _ADDRESS:
            port, secret = _ADDRESS.split(" ")
            with _connect(("127.0.0.1", int(port))) as connection, connection.makefile(encoding="utf-8") as stream:
                connection.sendall(secret.encode())
                response = stream.read()
            if response != "ok":
                raise RuntimeError(f"Cannot empty the test database: {response}")
        super().startTest(test)


class _Runner(unittest.TextTestRunner):
    def _makeResult(self) -> _Result:
        return _Result(self.stream, self.descriptions, self.verbosity)


if __name__ == "__main__":
    unittest.main(module=None, testRunner=_Runner)
