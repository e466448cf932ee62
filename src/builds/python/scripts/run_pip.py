# Runs the node's pip without the node's other packages. It would take those for installed, although the node that
# runs the service may lack them.
import os
import runpy
import sys

try:
    import pip
except ImportError:
    sys.exit("No module named pip")

sys.path = [path for path in sys.path if path.startswith(sys.prefix) or not path.endswith("-packages")]
# The last step of the build compiles all packages.
os.environ.setdefault("PIP_COMPILE", "false")
runpy.run_module(pip.__name__, run_name="__main__", alter_sys=True)
