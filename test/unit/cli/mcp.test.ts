import assert from 'node:assert/strict'
import { lstatSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { withAgentToken } from '../../../src/cli/mcp/agent-token.ts'
import { type CodingAgent, CLIENTS } from '../../../src/cli/mcp/setup/clients.ts'
import { parseJson } from '../../../src/cli/mcp/setup/edit-json.ts'
import { parseToml } from '../../../src/cli/mcp/setup/edit-toml.ts'
import { setUpClient, skillText } from '../../../src/cli/mcp/setup/set-up-client.ts'
import { tableAt } from '../../../src/cli/mcp/setup/table.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from './fake-context.ts'

const CLUSTER = { P2P_URL: 'https://127.0.0.1:1', P2P_FINGERPRINT: 'ab' }

/** @returns the command's messages */
function setUp(workingDirectory: string, client: CodingAgent): string {
  let messages = ''
  setUpClient({ workingDirectory, stderr: { write: (text) => (messages += String(text)) } }, client, CLUSTER)
  return messages
}

/** Runs the setup twice on a configuration, and returns the result. */
async function edited(t: TestContext, client: CodingAgent, before: string): Promise<string> {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, { [client.configFile]: before })

  setUp(folder, client)
  assert.doesNotMatch(setUp(folder, client), /Wrote|Updated/)
  assert.equal(readFileSync(join(folder, client.skillFile), 'utf8'), skillText())
  return readFileSync(join(folder, client.configFile), 'utf8')
}

test('a new configuration refers to the token by its variable', async (t) => {
  const p2p = { command: 'p2p', args: ['mcp'], env: { ...CLUSTER, P2P_TOKEN: '${P2P_AGENT_TOKEN}' } }
  assert.equal(await edited(t, CLIENTS.claude, ''), `${JSON.stringify({ mcpServers: { p2p } }, undefined, 2)}\n`)
  assert.match(await edited(t, CLIENTS.cursor, ''), /"P2P_TOKEN": "\$\{env:P2P_AGENT_TOKEN\}"/)
  assert.match(await edited(t, CLIENTS.codex, ''), /^\[mcp_servers\.p2p\].*env_vars = \[ "P2P_AGENT_TOKEN" \]/s)
})

test('JSON keeps its other servers, comments, line endings and byte order mark', async (t) => {
  const head = '\uFEFF// {mine}\r\n{\r\n\t"x": [{ "mcpServers": 1.0 }],\r\n\t"mcpServers": {'
  const tail = '\r\n\t\t"other": { "url": "https://a.example/*,}" }, /* "p2p": 💥 */\r\n\t},\r\n}'
  const after = await edited(t, CLIENTS.cursor, head + tail)

  assert.ok(after.startsWith(head) && after.endsWith(tail), after)
  assert.doesNotMatch(after, /[^\r]\n/)
  assert.deepEqual(Object.keys(tableAt(parseJson(after.slice(1)), ['mcpServers'])), ['p2p', 'other'])
})

test("an existing server keeps the user's settings, but not a token", async (t) => {
  const own = { command: 'npx', args: ['p2p', 'mcp'], timeout: 5 }
  const before = { mcpServers: { p2p: { ...own, env: { A: '1', P2P_URL: 'old', P2P_TOKEN: 'P2PP1-a' } } } }
  const after = JSON.parse(await edited(t, CLIENTS.claude, JSON.stringify(before)))

  assert.deepEqual(after.mcpServers.p2p, { ...own, env: { A: '1', ...CLUSTER, P2P_TOKEN: '${P2P_AGENT_TOKEN}' } })
})

test('of two equal JSON keys, the one that clients read is edited', async (t) => {
  const before = '{"mcpServers":{"p2p":{"env":{"P2P_TOKEN":"unread","P2P_TOKEN":"P2PP1-a"}}}}'
  const after = JSON.parse(await edited(t, CLIENTS.claude, before))

  assert.equal(after.mcpServers.p2p.env.P2P_TOKEN, '${P2P_AGENT_TOKEN}')
})

test('TOML keeps everything around the server', async (t) => {
  const head = '\uFEFF# mine\r\nnotes = """\r\n[mcp_servers.p2p]\r\n"""\r\n'
  const own =
    '[mcp_servers."p2p"]\r\ntool_timeout_sec = 5\r\n[mcp_servers.p2p.env]\r\nP2P_TOKEN = "P2PP1-a"\r\nA = "1"\r\n'
  const tail = '\r\n# theirs\r\n[mcp_servers.p2p-other]\r\ncommand = "a" # why'

  const appended = await edited(t, CLIENTS.codex, head + tail)
  assert.ok(appended.startsWith(head + tail), appended)

  const replaced = await edited(t, CLIENTS.codex, head + own + tail)
  assert.ok(replaced.startsWith(head) && replaced.endsWith(tail), replaced)
  assert.doesNotMatch(appended + replaced, /[^\r]\n/)

  const server = structuredClone(tableAt(parseToml(replaced.slice(1)), ['mcp_servers', 'p2p']))
  assert.equal(server['tool_timeout_sec'], 5)
  assert.deepEqual(server['env'], { A: '1', ...CLUSTER })
})

test('a file that cannot be edited is neither changed nor quoted', async (t) => {
  const cases: [CodingAgent, text: string, cause: RegExp][] = [
    [CLIENTS.claude, '{ "a": hunter2 }', /\.mcp\.json: it is not valid JSON/],
    [CLIENTS.claude, '{\0}\0', /UTF-16/],
    [CLIENTS.cursor, '{ "mcpServers": [] }', /"mcpServers" is not an object/],
    [CLIENTS.codex, '\na = hunter2', /not valid TOML in line 2/],
    [CLIENTS.codex, 'mcp_servers = { a = { command = "hunter2" } }', /inline/],
  ]
  for (const [client, text, cause] of cases) {
    const folder = temporaryDirectory(t)
    await writeFolder(folder, { [client.configFile]: text })

    assert.throws(
      () => setUp(folder, client),
      ({ message }: Error) => cause.test(message) && !message.includes('hunter2'),
    )
    assert.equal(readFileSync(join(folder, client.configFile), 'utf8'), text)
  }
})

test('a link, its permissions and an edited skill stay', async (t) => {
  const folder = temporaryDirectory(t)
  const link = join(folder, '.mcp.json')
  await writeFolder(folder, { [CLIENTS.claude.skillFile]: 'mine' })
  writeFileSync(join(folder, 'shared.json'), '{}', { mode: 0o600 })
  symlinkSync('shared.json', link)

  assert.match(setUp(folder, CLIENTS.claude), /Updated \.mcp\.json\nKept /)
  assert.ok(lstatSync(link).isSymbolicLink())
  assert.equal(statSync(link).mode & 0o777, 0o600)
  assert.equal(readFileSync(join(folder, CLIENTS.claude.skillFile), 'utf8'), 'mine')
})

test("an unusable token gets no advice but an agent's token", async (t) => {
  const user = fakeUser(t)
  for (const variable of ['P2P_TOKEN', 'P2P_AGENT_TOKEN']) {
    for (const value of [undefined, ' ', '${P2P_AGENT_TOKEN}', '${env:OTHER}', 'hunter2']) {
      user.environment = { ...CLUSTER, [variable]: value }

      const served = await user.run('mcp')
      assert.match(served.stderr, /never uses your own login.*--program agent/)

      const configured = await user.run('mcp', '--setup', 'codex')
      assert.notEqual(configured.code, 0)
      assert.doesNotMatch(served.stderr + configured.stderr, /--program (?!agent)|hunter2/)
    }
  }
})

test("a server's own P2P_TOKEN takes precedence, and programs inherit neither token", () => {
  const tokenFor = (P2P_TOKEN: string | undefined): string | undefined => {
    const environment: CliContext['environment'] = { ...CLUSTER, P2P_TOKEN, P2P_AGENT_TOKEN: 'P2PP1-agent' }
    const cli = withAgentToken({ environment } as CliContext)
    assert.deepEqual(cli.environment, CLUSTER)
    return cli.token
  }

  assert.equal(tokenFor('P2PP1-own'), 'P2PP1-own')
  for (const value of [undefined, '', '${P2P_AGENT_TOKEN}']) assert.equal(tokenFor(value), 'P2PP1-agent')
  assert.throws(() => tokenFor('${OTHER}'), /did not expand/)
})

test('refuses flags that would have no effect', async (t) => {
  const user = fakeUser(t)
  for (const line of ['--setup codex --print skill', '--setup codex --root .', '--root missing']) {
    const { stderr } = await user.run('mcp', ...line.split(' '))
    assert.match(stderr, /cannot be used with|is not a folder/)
  }
})

test('warns that Claude Code reads no comments', (t) => {
  const folder = temporaryDirectory(t)
  assert.doesNotMatch(setUp(folder, CLIENTS.claude), /Warning/)

  writeFileSync(join(folder, '.mcp.json'), '{ /* mine */ }')
  assert.match(setUp(folder, CLIENTS.claude), /Warning: Claude Code ignores \.mcp\.json/)
})
