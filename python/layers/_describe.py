"""Prints the methods of the service in the working directory for `p2p types`. The service does not start."""

import json
import os

from ._host import _import_service
from ._methods import Method
from .service import marked_methods

if __name__ == "__main__":
    folder = os.getcwd()
    cls = _import_service(folder)
    methods = [Method(cls, name, it, folder).describe() for name, it in marked_methods(cls).items()]
    print("\np2p-methods:", json.dumps(methods), flush=True)
    # The service's modules may have left threads.
    os._exit(0)
