# The root of a program's virtual environment is in PYTHONPATH, so every interpreter loads this file. It gives the
# packages to one that is not the environment's own, such as /usr/bin/python3 or a later version after an upgrade.
import os
import site
import sys

root = os.path.dirname(__file__)
for version in os.listdir(os.path.join(root, "lib")):
    packages = os.path.join(root, "lib", version, "site-packages")
    if os.path.isdir(packages) and packages not in sys.path:
        # The packages go before the node's, but after those of another environment, in which uv may be building.
        if sys.prefix in (sys.base_prefix, root):
            sys.path.insert(0, packages)
        site.addsitedir(packages)
