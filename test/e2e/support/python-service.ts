import { runChild } from '../../../src/platform/os/index.ts'

/** Returns a main.py. With a `head` of one line, the class's `body` begins on line 4. */
export function pythonService(body: string, head = ''): string {
  return `from layers.service import *\n${head}\nclass Run(BaseService):\n${body.replace(/^/gm, '  ')}\n`
}

const WRITE_WHEEL = `import sys, zipfile
version = sys.argv[1]
with zipfile.ZipFile(f"tiny-{version}-py3-none-any.whl", "w") as wheel:
    wheel.writestr("tiny.py", f"VERSION = {version!r}\\ndef fail(): 1 / 0\\ndef main(): print(VERSION)")
    wheel.writestr("tiny_cache/__init__.py", "def save(): open(__file__ + '.cache', 'w')")
    wheel.writestr(f"tiny-{version}.dist-info/entry_points.txt", "[console_scripts]\\ntiny = tiny:main")
    wheel.writestr(f"tiny-{version}.dist-info/METADATA", f"Metadata-Version: 2.1\\nName: tiny\\nVersion: {version}\\n")
    wheel.writestr(f"tiny-{version}.dist-info/WHEEL", "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n")
    wheel.writestr(f"tiny-{version}.dist-info/RECORD", "")`

/** Writes a wheel of the package `tiny`, whose `VERSION` is its version, so that pip needs no index. */
export async function wheelOf(folder: string, version: string): Promise<void> {
  await runChild('python3', ['-c', WRITE_WHEEL, version], { cwd: folder })
}
