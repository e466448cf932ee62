/* Runs the commands of a Python program's build with Debian's Python and pip, and then moves the result. */
import assert from 'node:assert/strict'
import { execSync } from 'node:child_process'
import { createReadStream, mkdirSync, realpathSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { packSource } from '../../../src/builds/tool/pack-source.ts'
import { prepareFolder } from '../../../src/builds/tool/prepare-folder.ts'
import { NO_PERMISSIONS } from '../../../src/bundles/permissions.ts'
import { builtPath } from '../../../src/service/index.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'

const skip = isLeftOut('django, psycopg2, tcpdump') && 'needs pip'

/** The sibling has its own build backend, so that nothing is downloaded. */
const REPOSITORY = {
  'p2p.yaml': '',
  'api/requirements.txt': '--no-index\n-e ../lib\n',
  'lib/pyproject.toml': '[build-system]\nrequires = []\nbuild-backend = "backend"\nbackend-path = ["."]',
  'lib/backend.py': String.raw`import os, zipfile
def build_editable(folder, *args):
    with zipfile.ZipFile(folder + "/money-1-py3-none-any.whl", "w") as wheel:
        wheel.writestr("money.pth", os.getcwd())
        wheel.writestr("money-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: money\nVersion: 1\n")
        wheel.writestr("money-1.dist-info/WHEEL", "Wheel-Version: 1.0\n")
        wheel.writestr("money-1.dist-info/entry_points.txt", "[console_scripts]\nmoney = money:main")
        wheel.writestr("money-1.dist-info/RECORD", "")
    return "money-1-py3-none-any.whl"
`,
  'lib/money.py': `import subprocess, sys
def main():
    subprocess.check_call([sys.executable, "-I", "-c", "import money, sys; print(sys.prefix)"], env={})
`,
}

async function build(repository: string, work: string): Promise<string> {
  const bundle = `${work}.bundle`
  rmSync(bundle, { force: true })
  mkdirSync(work, { recursive: true })
  const project = {
    manifest: {},
    command: 'money',
    listens: false,
    hasHosts: false,
    permissions: NO_PERMISSIONS,
    volumes: [],
  }
  const packed = await packSource(join(repository, 'api'), bundle, { name: 'api', project }, {})
  const { digest, sizeBytes } = packed
  await prepareFolder(
    work,
    { content: createReadStream(bundle), digest, sizeBytes },
    { isRepeated: true, isStrict: true },
  )

  const cwd = join(work, 'app/api')
  const env = { HOME: join(work, 'home'), PATH: [...builtPath(cwd, cwd), '/usr/bin'].join(':') }
  return (packed.build?.commands ?? []).map(({ line }) => execSync(line, { cwd, env })).join('')
}

test('an environment is kept until its inputs change, and works at another path', { skip }, async (t) => {
  const top = realpathSync(temporaryDirectory(t))
  const repository = join(top, 'repository')
  const work = join(top, 'with space')
  const buildWith = async (files: Record<string, string>): Promise<string> => {
    await writeFolder(repository, files)
    return build(repository, work)
  }

  assert.match(await buildWith(REPOSITORY), /Successfully installed money/)
  assert.match(await buildWith({ 'lib/added.py': '' }), /Successfully installed money/)
  assert.match(await buildWith({ 'api/added.py': '' }), /^Keeping the Python packages.*\n$/)

  renameSync(join(work, 'app'), join(top, 'moved'))
  const environment = join(top, 'moved/api/.p2p/python')
  assert.equal(String(execSync(join(environment, 'bin/money'), { env: {} })).trim(), environment)
  execSync('/usr/bin/python3 -c "import money"', { env: { PYTHONPATH: environment } })
})
