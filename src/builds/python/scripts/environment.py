"""Manages the virtual environment of a program, which runs at another path than it is built at.

    environment.py create           keeps the previous build's environment if its inputs are the same, or creates one
    environment.py tool NAME ...    installs a package manager from these requirements, apart from the app's packages
    environment.py finish           removes the build's paths from the environment, and compiles it

This file is in .p2p/setup of the service's folder, beside the files that it installs.
"""
import compileall
import hashlib
import importlib.util
import json
import os
import py_compile
import re
import shlex
import shutil
import subprocess
import sys
import venv
from pathlib import Path
from urllib.parse import unquote, urlparse

SETUP = Path(__file__).resolve().parent
ENVIRONMENT = SETUP.parent / "python"
BIN = ENVIRONMENT / "bin"
PYTHON = "python%d.%d" % sys.version_info[:2]
PACKAGES = ENVIRONMENT / "lib" / PYTHON / "site-packages"
# The node puts the previous build's environment here, where it is not yet in the PATH.
PREVIOUS = SETUP.parent / "python-previous"
TOOL_CACHE = Path.home() / "python-tools" / PYTHON

# A bundle cannot hold a link to the node's interpreter, and a copy would miss its security updates. Python finds its
# environment from the name under which it was started.
INTERPRETER = """#!/bin/bash
for python in %s $(type -aP %s python3); do
  [[ -x $python && ! $python -ef ${0%%/*}/python3 ]] && exec -a "$0" "$python" "$@"
done
echo 'python3 is not installed on this node' >&2
exit 127
"""
# The shell runs the second line, which is only a string to Python.
SCRIPT_HEADER = b"""#!/bin/bash\n'''exec' "${0%/*}/python3" "$0" "$@" #'''\n"""
# Installers write the second form if the path is long or has spaces.
ABSOLUTE_HEADER = re.compile(rb"#!/.*/bin/python[\d.]*\n|#!/bin/sh\n'''exec' .*/bin/python.*\n' '''\n")


def create() -> None:
    digest = hashlib.sha256((sys.version + sys.executable).encode())
    for path in sorted(SETUP.iterdir()):
        digest.update(path.read_bytes())

    stamp = PREVIOUS / "inputs"
    if stamp.exists() and stamp.read_text() == digest.hexdigest() and (PREVIOUS / "installed").exists():
        print("Keeping the Python packages, because their files have not changed")
        PREVIOUS.rename(ENVIRONMENT)
        return

    shutil.rmtree(PREVIOUS, ignore_errors=True)
    create_empty()
    # The client leaves this file out if the installation may read any part of the source.
    if (SETUP / "inputs").exists():
        (ENVIRONMENT / "inputs").write_text(digest.hexdigest())


def create_empty() -> None:
    # Debian ships ensurepip separately, so the node's own pip is used. An app may rely on its other packages too.
    venv.create(ENVIRONMENT, system_site_packages=True, symlinks=True)
    interpreter = os.path.realpath(BIN / "python3")
    for path in BIN.iterdir():
        path.unlink()

    write_program(BIN / "python3", (INTERPRETER % (shlex.quote(interpreter), PYTHON)).encode())
    for name in ["python", PYTHON]:
        (BIN / name).symlink_to("python3")
    # Scripts may source this file. It has nothing to do, because the PATH already has the environment.
    (BIN / "activate").touch()

    if sys.prefix != sys.base_prefix or importlib.util.find_spec("pip") is None:
        subprocess.call([str(BIN / "python3"), "-m", "ensurepip"])
    for name in ["pip", "pip3"]:
        write_program(BIN / name, SCRIPT_HEADER + (SETUP / "run_pip.py").read_bytes())

    shutil.copy(SETUP / "sitecustomize.py", ENVIRONMENT)
    shutil.copy(SETUP / "p2p_runtime.py", PACKAGES)
    (PACKAGES / "p2p_runtime.pth").write_text("import p2p_runtime\n")


def add_tool(name: str, *requirements: str) -> None:
    cached = TOOL_CACHE / name
    if not cached.exists():
        download_tool(name, requirements, cached)

    # Package managers are large, so the service gets only those that its commands name.
    shipped = ENVIRONMENT / "tools" / name
    if name in (SETUP / "tools").read_text().split() and not shipped.exists():
        shutil.copytree(cached, shipped)

    header = SCRIPT_HEADER.replace(b"/python3", b"/../python/bin/python3")
    write_program(SETUP.parent / "bin" / name, header + (SETUP / "run_tool.py").read_bytes())


def download_tool(name: str, requirements: tuple, target: Path) -> None:
    unfinished = target.with_suffix(".new")
    shutil.rmtree(unfinished, ignore_errors=True)

    of_node = shutil.which("uv") if name == "uv" else None
    if of_node:
        write_program(unfinished / "bin/uv", Path(of_node).read_bytes())
    elif subprocess.call([str(BIN / "pip"), "install", "--quiet", "--target", str(unfinished), *requirements]) != 0:
        sys.exit(1)

    unfinished.rename(target)


def finish() -> None:
    for path in BIN.iterdir():
        if path.is_file() and not path.is_symlink():
            relocate_script(path)

    # Editable installations refer to the source, which is beside the build's home folder.
    work = re.escape(str(Path.home().parent))
    for path in PACKAGES.glob("*.pth"):
        rewrite(path, r"(?m)^(%s/.*)$" % work, "%s")
    for path in PACKAGES.glob("_*editable*.py"):
        rewrite(path, r"'(%s/[^']*)'" % work, "__import__('os').path.normpath(__file__ + '/../' + %r)")

    compile_packages()
    if not has_built_in_place():
        (ENVIRONMENT / "installed").touch()
    shutil.rmtree(SETUP)


def has_built_in_place() -> bool:
    """Whether an editable dependency needs files that it has written to its source, which the next build replaces."""
    if any(PACKAGES.glob("*.egg-link")):
        return True

    origins = [json.loads(path.read_text()) for path in PACKAGES.glob("*.dist-info/direct_url.json")]
    editable = [Path(unquote(urlparse(it["url"]).path)) for it in origins if it.get("dir_info", {}).get("editable")]
    # The app's own package is installed in every build.
    return any(folder not in ENVIRONMENT.parents and any(folder.rglob("*.so")) for folder in editable)


def relocate_script(path: Path) -> None:
    with path.open("rb") as file:
        header = ABSOLUTE_HEADER.match(file.read(4096))
    if not header:
        return

    body = path.read_bytes()[header.end():]
    # Such an import may follow only one string, and the script may have a docstring.
    has_future_import = b"from __future__" in body
    write_program(path, (b"#!/usr/bin/env python3\n" if has_future_import else SCRIPT_HEADER) + body)


def rewrite(path: Path, pattern: str, template: str) -> None:
    """Replaces each path that the pattern captures with one that is relative to site-packages."""
    text = path.read_text(errors="surrogateescape")
    changed = re.sub(pattern, lambda match: template % os.path.relpath(match[1], PACKAGES), text)
    if changed != text:
        path.unlink()
        path.write_text(changed, errors="surrogateescape")


def compile_packages() -> None:
    """Bytecode with timestamps would differ in every build, and be invalid once it is unpacked."""
    mode = py_compile.PycInvalidationMode.CHECKED_HASH
    for path in map(str, ENVIRONMENT.rglob("*.py")):
        if not has_hashed_bytecode(path):
            compileall.compile_file(path, quiet=2, force=True, invalidation_mode=mode)


def has_hashed_bytecode(path: str) -> bool:
    try:
        with open(importlib.util.cache_from_source(path), "rb") as file:
            return file.read(5)[4:] == b"\x03"
    except OSError:
        return False


def write_program(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(0o755)


if __name__ == "__main__":
    {"create": create, "tool": add_tool, "finish": finish}[sys.argv[1]](*sys.argv[2:])
