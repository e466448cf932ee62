import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { test, type TestContext } from 'node:test'
import { promisify } from 'node:util'
import { TokenIssuer } from '../../../src/access/coordinator/index.ts'
import { silentLogger as log } from '../../../src/base/logging/log.ts'
import { systemClock as clock, systemRandom as random } from '../../../src/platform/index.ts'
import { MemoryStore } from '../../support/memory-store.ts'
import { isLeftOut } from '../support/left-out.ts'

const run = promisify(execFile)
const root = resolve(import.meta.dirname, '../../..')
const PAGE = readFileSync(join(root, 'docs/reference/authentication.md'), 'utf8')

/** Returns the documented example in this language, pointed at a test key server, and assertions for it to verify. */
async function prepare(t: TestContext, language: string) {
  const tokens = new TokenIssuer({ store: new MemoryStore(), clock, random, log }, { cluster: 'c1' })
  await tokens.start(new AbortController().signal)
  const server = createServer((_request, response) => void response.end(tokens.publicKeys())).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const directory = mkdtempSync(join(tmpdir(), 'p2p-login-'))
  t.after(() => {
    server.close()
    rmSync(directory, { recursive: true })
  })
  const [, code = ''] = new RegExp(`\`\`\`${language}\n([\\s\\S]*?)\`\`\``).exec(PAGE) ?? []
  const address = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
  assert.ok(code.includes('https://tool.example'))
  const sign = (host: string, endsMs = clock.wallMs() + 60_000): Promise<string> =>
    tokens.signAssertion({ host, name: 'ada', role: 'viewer', sid: 's1', browser: 'b', endsMs })
  const shown = [
    await sign('tool.example'),
    await sign('other.example'),
    await sign('tool.example', clock.wallMs() - 60_000),
    (await tokens.sign({ name: 'ada', role: 'admin' }, 600)).access_token,
    'none',
  ]
  return { directory, shown, code: code.replace('https://tool.example', address) }
}

test("the documented Node.js example verifies a user's identity", async (t) => {
  const { directory, code, shown } = await prepare(t, 'js')
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'))
  const use = `
for (const assertion of process.argv.slice(2)) {
  console.log(await personOf({ 'x-p2p-assertion': assertion }).then(({ name, role }) => name + ' ' + role, () => 'refused'))
}`
  writeFileSync(join(directory, 'example.mjs'), code + use)
  const { stdout } = await run(process.execPath, [join(directory, 'example.mjs'), ...shown])
  assert.equal(stdout, 'ada viewer\nrefused\nrefused\nrefused\nrefused\n')
})

test("the documented Python example verifies a user's identity", { skip: isLeftOut('python3-jwt') }, async (t) => {
  const { directory, code, shown } = await prepare(t, 'python')
  const use = `
import sys
for assertion in sys.argv[1:]:
    try:
        print(*person_of({'X-P2P-Assertion': assertion}))
    except jwt.PyJWTError:
        print('refused')
`
  writeFileSync(join(directory, 'example.py'), code + use)
  const { stdout } = await run('/usr/bin/python3', [join(directory, 'example.py'), ...shown])
  assert.equal(stdout, 'ada viewer\nrefused\nrefused\nrefused\nrefused\n')
})
