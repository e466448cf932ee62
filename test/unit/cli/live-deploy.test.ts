import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { ApiOperation, ApiProject } from '../../../src/api/types.ts'
import { CliError } from '../../../src/base/errors.ts'
import type { CliContext } from '../../../src/client/context.ts'
import { combinedStatus } from '../../../src/client/session/all-services.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { followOperation } from '../../../src/client/session/follow/follow-operation.ts'
import { addressLines } from '../../../src/client/session/host-advice.ts'

type Step = ApiOperation['steps'][number]

const operation = (state: ApiOperation['state'], ...steps: Step[]): ApiOperation => ({
  id: 7,
  kind: 'deploy',
  scope: 'project',
  subject: 'shop',
  by: 'ada',
  at_ms: 0,
  state,
  steps,
})
const build = (state: Step['state'], lines: string[], total = lines.length): Step => ({
  title: 'Build web',
  state,
  log: { lines, total },
})
const deploy = (state: Step['state'], service = 'web'): Step => ({ title: `Deploy ${service}`, service, state })

/** Follows the updates on a terminal of 30 columns and 5 rows, and presses Ctrl-C when they run out. @returns the screen after each */
async function screens(first: ApiOperation, ...updates: (ApiOperation | Error)[]): Promise<string[][]> {
  const rows: string[] = []
  const seen: string[][] = []
  const write = (text: string): void => {
    rows.length -= Number(/\[(\d+)A/.exec(text)?.[1] ?? 0)
    rows.push(
      ...text
        .replace(/\p{Cc}\[\??\d*[A-Za-z]|\r/gu, '')
        .split('\n')
        .slice(0, -1),
    )
  }
  const stop = new AbortController()
  const cli = {
    stderr: { write, isTTY: true, columns: 30, rows: 5 },
    environment: { NO_COLOR: '1' },
    wallMs: () => 0,
    async pause() {},
    interruption: () => ({ signal: stop.signal, dispose() {} }),
  } as unknown as CliContext
  const call = async (): Promise<unknown> => {
    seen.push([...rows])
    const next = updates.shift()
    if (!next) stop.abort()
    stop.signal.throwIfAborted()
    if (next instanceof Error) throw next
    return next
  }
  await followOperation(cli, { call } as unknown as Session, first, { isBrief: true })
  return [...seen, rows]
}

test('keeps guesses, warnings and notes above one line per service', async () => {
  const log = [
    'compiling a file with a long name',
    ...[1, 2, 3, 4, 5].map((n) => `npm warn ${n}`),
    'p2p: web is a static site',
  ]
  const seen = await screens(
    operation('running', build('running', log.slice(0, 1)), deploy('waiting')),
    new CliError('P2P_CLI_UNREACHABLE', 'No leader'),
    operation('running', build('running', log), deploy('waiting')),
    operation('succeeded', build('succeeded', log), { ...deploy('succeeded'), notes: ['Its data stays'] }),
  )
  assert.deepEqual(seen[0], ['› web  building: compiling a …'])
  assert.deepEqual(seen.at(-1), [
    'No leader; retrying',
    'web: npm warn 1',
    'web: npm warn 2',
    'web: npm warn 3',
    'web: the full log has more warnings',
    'web is a static site',
    'Its data stays',
    '✓ web  succeeded',
    'Full log: p2p operations 7 --follow',
  ])
})

test('prints the full log after a failure, including lines that the leader has dropped', async () => {
  const seen = await screens(
    operation('running', build('running', ['one'])),
    operation('failed', { ...build('failed', ['two'], 2), message: 'exit code 3' }),
  )
  assert.deepEqual(seen.at(-1), ['  | one', '  | two', 'Failed: Build web: exit code 3'])
})

test('gives a short terminal to the active services, and lists all after Ctrl-C', async () => {
  const done = ['a', 'b', 'c', 'd', 'e'].map((name) => deploy('succeeded', name))
  const [live, last] = await screens(operation('running', ...done, deploy('running', 'f')))
  assert.deepEqual(live, ['› f  starting', '✓ a  succeeded', '✓ b  succeeded', '… and 3 more'])
  assert.equal(last?.length, 7)
  assert.match(last?.[6] ?? '', /continues in the background.*p2p operations 7 --follow/)
})

test('gives each address with the scheme and port that work', async () => {
  const hosts = [
    { host: 'a.example', service: 'web', certificate: { is_public: true } },
    { host: 'b.example/docs', service: 'web' },
    { host: 'c.example', service: 'other' },
  ]
  const session = { call: async () => ({ hosts, gateways: [{ http_port: 8080, https_port: 443 }] }) }
  assert.equal(
    await addressLines(session as unknown as Session, ['web']),
    'Address: https://a.example/\nAddress: http://b.example:8080/docs\n',
  )
})

test('a project is updating during its build, unless a service is failing', () => {
  const project = { operation: operation('running') } as ApiProject
  assert.deepEqual(
    [[], ['healthy'], ['failing']].map((statuses) => combinedStatus(statuses, project)),
    ['updating', 'updating', 'failing'],
  )
  assert.equal(combinedStatus([]), 'failed')
})
