import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { chmodSync, mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { findSource } from '../../../src/builds/tool/source-files.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { EngineCommand } from '../../../src/project-file/images/engine-command.ts'
import { builtImage } from '../../../src/project-file/images/engine-image.ts'
import type { ImageRequest } from '../../../src/project-file/images/image-request.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

/** Lists the context of a build in the file `sent`, and then fails. */
const ENGINE = `#!/bin/sh
[ "$1" = build ] && [ "$2" != --help ] || exit 0
for context; do :; done
cd "$context" && find . ! -type d | cut -c3- >"$(dirname "$0")/sent"
exit 1`
const COMMITTED = { 'app.js': '', '.env.production': 'LEVEL=info', '.gitignore': '.env\n', '.npmrc': 'fund=false' }
const UNCOMMITTED = {
  '.env': 'A=1',
  'api/.env.local': 'A=1',
  'api/.npmrc': '_authToken=abc',
  '.ssh/id_rsa': '',
  'new.js': '',
}

/** Builds a checkout. @returns the files that the engine gets, and those that a node would get */
async function build(t: TestContext, lines: string, files: Record<string, string> = {}) {
  const tools = temporaryDirectory(t)
  writeFileSync(join(tools, 'docker'), ENGINE)
  chmodSync(join(tools, 'docker'), 0o755)

  const folder = join(tools, 'shop')
  await writeFolder(folder, { ...COMMITTED, Dockerfile: `FROM scratch\n${lines}\n`, ...files })
  symlinkSync('app.js', join(folder, 'link.js'))
  execFileSync('git', ['init', '-q'], { cwd: folder })
  execFileSync('git', ['add', '.'], { cwd: folder })
  await writeFolder(folder, UNCOMMITTED)

  let printed = ''
  const environment = { PATH: [tools, '/usr/bin', '/bin'].join(delimiter) }
  const stderr = { write: (text: string) => (printed += text) }
  const cli = { workingDirectory: folder, environment, stderr } as unknown as CliContext
  const directory = join(tools, 'image')
  mkdirSync(directory)
  const request = { service: 'web', folder, directory, platform: 'linux/amd64', container: {} } as ImageRequest
  await assert.rejects(builtImage(cli, await EngineCommand.find(cli, t.signal), request), /The build of .* failed/)

  const sent = readFileSync(join(tools, 'sent'), 'utf8').trim().split('\n').sort()
  return { sent, printed, onNode: (await findSource(folder, folder)).paths }
}

test("with COPY . . the user's engine gets the same files as a node, and the deploy names the others", async (t) => {
  for (const line of ['COPY . .', 'COPY --chown=app ./ /app', 'ADD ["*", "/app/"]']) {
    const { sent, onNode, printed } = await build(t, line)
    assert.deepEqual(sent, onNode)
    assert.match(printed, /does not get \.env, \.git, \.ssh\/id_rsa, api\/\.env\.local, api\/\.npmrc, which/)
  }
})

test('a file that the Dockerfile names is copied on purpose', async (t) => {
  const { sent } = await build(t, 'COPY . .\nCOPY .env .git .ssh /app/\nCOPY api /api')
  const wanted = ['.env', '.git/HEAD', '.ssh/id_rsa']
  assert.deepEqual(
    [...wanted, 'api/.env.local'].filter((path) => sent.includes(path)),
    wanted,
  )
})

test('the folder is built as it is if nothing private would reach the image', async (t) => {
  assert.equal((await build(t, 'COPY app.js .')).printed, '')
  assert.equal((await build(t, 'COPY . .', { '.dockerignore': '.env\n.git\n.ssh\napi\n' })).printed, '')
})
