"""Imports a service's main.py as a package too, so that both `import models` and `from .models import Order` work.

This folder comes just before the service's in `sys.path`. The workers of a process pool inherit that, and so they
import the service in the same way.
"""

import importlib.util
import os
import sys

later = sys.path[sys.path.index(os.path.dirname(__file__)) + 1 :]
path = next(it for it in (os.path.join(each, "main.py") for each in later) if it != __file__ and os.path.isfile(it))
spec = importlib.util.spec_from_file_location("main", path, submodule_search_locations=[os.path.dirname(path)])
assert spec and spec.loader
sys.modules["main"] = importlib.util.module_from_spec(spec)
spec.loader.exec_module(sys.modules["main"])
