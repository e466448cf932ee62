# Starts the package manager that this file is named after, and points it at the app's virtual environment.
import os
import runpy
import sys

name = os.path.basename(sys.argv[0])
cached = os.path.expanduser("~/python-tools/python%d.%d/%s" % (*sys.version_info[:2], name))
is_build = os.path.isdir(cached)
folder = cached if is_build else os.path.join(sys.prefix, "tools", name)
if not os.path.isdir(folder):
    sys.exit('%s is not installed, because no command of this service names it. Leave out "%s run"' % (name, name))

variables = {
    "VIRTUAL_ENV": sys.prefix,
    "UV_PROJECT_ENVIRONMENT": sys.prefix,
    "UV_PYTHON": sys.executable,
    "PDM_PYTHON": sys.executable,
    "PDM_CHECK_UPDATE": "false",
    "PIPENV_VERBOSITY": "-1",
}
if not is_build:
    variables.update(UV_NO_SYNC="1", UV_NO_CACHE="1")
for variable, value in variables.items():
    os.environ.setdefault(variable, value)

if name == "uv":
    os.execv(os.path.join(folder, "bin/uv"), sys.argv)

# The tool's dependencies must not mix with the app's.
sys.path = [folder] + [path for path in sys.path if not path.endswith("-packages")]
runpy.run_module(name, run_name="__main__", alter_sys=True)
