/*
 * Generates project files without any safety key, in which all that lets a copy act as production carries a marker. Each kind of copy must be
 * refused, or get no marker. Compose files have the same test in test/e2e/project-file/compose-inheritance.test.ts, because they need Compose.
 */
import assert from 'node:assert/strict'
import { mkdtempSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { parse, stringify } from 'yaml'
import { CliError } from '../../../src/base/errors.ts'
import { fc } from '../../support/fast-check.ts'
import {
  HARMLESS_VARIABLES,
  MARKER,
  OUTSIDE_URL,
  PRODUCTION_COMMAND,
  PRODUCTION_VARIABLE,
  type Variable,
} from '../../support/production-values.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { type CopyKind, ENVIRONMENTS, membersOf, sentFor } from './copies.ts'

type Mapping = Record<string, unknown>

/** One way in which production gets a marked value. */
interface Way {
  /** Keys at the top of the file. */
  top?: Mapping
  web?: Mapping
  files?: Record<string, string>
  /** What an environment writes to have its own. */
  override: Mapping
  /** The coordinator keeps these from previews and rehearsals, and the node of `p2p dev` does not have them. */
  isOfCluster?: true
}

const RUNS = 60
const OWN_VALUES = [
  '{url:db}',
  'redis://{url:db.host}:{url:db.port}/1',
  'postgres://app:{secret:password}@{url:db.host}/shop',
]

/** Only a program with `exec` takes a `config`. */
const CONFIGURED = { command: undefined, exec: { command: 'sleep' } }

const ofWeb = (keys: Mapping): Mapping => ({ services: { web: keys } })

function waysOf([name, value]: Variable): Way[] {
  const env = { [name]: value }
  const own = { [name]: 'own-value' }
  const line = `${name}='${value}'\n`
  return [
    { top: { env }, override: { env: own } },
    { web: { env }, override: { env: { [name]: null } } },
    { web: { env }, override: ofWeb({ env: own }) },
    { web: { exec: { env } }, override: ofWeb({ exec: { env: own } }) },
    { web: { exec: { files: { settings: line } } }, override: ofWeb({ exec: { files: { settings: 'A=1' } } }) },
    { web: { build: { command: 'true', env } }, override: ofWeb({ build: { env: own } }) },
    { web: { config: { inner: env }, ...CONFIGURED }, override: ofWeb({ config: { inner: own } }) },
    {
      web: { config: '../live.yaml', ...CONFIGURED },
      files: { '../live.yaml': stringify(env), 'own.yaml': stringify(own) },
      override: ofWeb({ config: 'own.yaml' }),
    },
    { web: { files: ['.', '.env'] }, files: { '.env': line }, override: ofWeb({ files: null }) },
    { files: { 'manifest.json': JSON.stringify({ env }) }, override: ofWeb({ env: { [name]: '{url:db}' } }) },
  ]
}

const HOSTS = ['live.example', 'api.live.example/v1', '*.stores.example']
const SITE_VARIABLE = fc
  .tuple(
    fc.constantFrom('API_URL', 'VITE_API_URL', 'BACKEND'),
    fc.constantFrom('https', 'http', 'wss'),
    fc.constantFrom('live.example', 'API.live.example', 'live.example:443', 'north.stores.example'),
  )
  .map(([name, scheme, host]): Variable => [name, `${scheme}://${host}/${MARKER}`])

const WAY: fc.Arbitrary<Way> = fc.oneof(
  { weight: 6, arbitrary: PRODUCTION_VARIABLE.chain((variable) => fc.constantFrom(...waysOf(variable))) },
  { weight: 2, arbitrary: SITE_VARIABLE.chain((variable) => fc.constantFrom(...waysOf(variable))) },
  PRODUCTION_COMMAND.map((release): Way => ({ web: { release }, override: ofWeb({ release: false }) })),
  OUTSIDE_URL.map((url): Way => ({ web: { command: `sleep 60 '${url}'` }, override: ofWeb({ command: 'sleep 9' }) })),
  fc.constantFrom<Way>(
    // No name and no value shows that this file is dangerous.
    ...['production.env', 'live.txt'].map((file) => ({
      web: { 'env-file': file },
      files: { [file]: `ACCOUNT=${MARKER}`, 'own.env': 'ACCOUNT=own' },
      override: ofWeb({ 'env-file': 'own.env' }),
    })),
  ),
  fc.constantFrom<Way>(
    ...[`shop/${MARKER}`, `/${MARKER}`].map((secret): Way => {
      return { web: { secrets: { PAY: secret } }, override: ofWeb({ secrets: { PAY: 'pay' } }), isOfCluster: true }
    }),
    { web: { uses: { main: `${MARKER}-db:sql` } }, override: ofWeb({ uses: { main: 'db:sql' } }), isOfCluster: true },
    { web: { grant: [`write=/srv/${MARKER}`] }, override: ofWeb({ grant: null }), isOfCluster: true },
    { top: { backup: { to: `/mnt/${MARKER}` } }, override: { backup: { to: '/mnt/own' } }, isOfCluster: true },
  ),
)

const HARMLESS = fc.tuple(fc.subarray([...HARMLESS_VARIABLES]), fc.constantFrom(...OWN_VALUES))
const KIND = fc.constantFrom(...(Object.keys(ENVIRONMENTS) as CopyKind[]))

/** Writes a project, and returns all that a copy of it gets, or else the refusal. */
async function derive(
  directory: string,
  kind: CopyKind,
  { way, harmless: [variables, ownUrl] }: { way?: Way; harmless: [Variable[], string] },
  environment: Mapping | undefined,
): Promise<{ sent?: string; refusal?: string }> {
  const env = { ...Object.fromEntries(variables), MAIN_DATABASE_URL: ownUrl, ...(way?.web?.['env'] as Mapping) }
  const secrets = { SESSION_SECRET: { generate: true }, MAIL_KEY: 'mail', ...(way?.web?.['secrets'] as Mapping) }
  const web = { path: '.', command: 'sleep 60', ...way?.web, env, secrets }
  const services = { web, site: { image: 'site', port: 80, hosts: HOSTS }, db: { database: 'postgres:17' } }
  const environments = environment && { [ENVIRONMENTS[kind]]: environment }

  const folder = join(mkdtempSync(join(directory, 'run-')), 'shop')
  const text = stringify({ name: 'shop', ...way?.top, services, environments })
  await writeFolder(folder, { 'p2p.yaml': text, 'migrate.sh': 'true', ...way?.files })

  try {
    const [member] = await membersOf(folder, kind)
    return { sent: await sentFor(folder, member ?? assert.fail('the project has no service')) }
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    return { refusal: error.message }
  }
}

/** `p2p try` and `p2p dev` also run a file that lacks their environment. */
function emptyEnvironment(kind: CopyKind, isOmitted: boolean): Mapping | undefined {
  return isOmitted && (kind === 'rehearsal' || kind === 'dev') ? undefined : {}
}

test('a copy is refused until it overrides or shares what would let it act as production', async (t) => {
  const directory = temporaryDirectory(t)
  const property = fc.asyncProperty(WAY, HARMLESS, KIND, fc.boolean(), async (way, harmless, anyKind, isOmitted) => {
    const kind = way.isOfCluster ? 'staging' : anyKind
    const run = (environment: Mapping | undefined) => derive(directory, kind, { way, harmless }, environment)

    const { sent, refusal = '' } = await run(emptyEnvironment(kind, isOmitted))
    assert.equal(sent, undefined)
    assert.match(refusal, /^(p2p\.yaml:\d+:\d+|manifest\.json): .+ would inherit /)
    assert.ok(!refusal.includes(MARKER) || way.isOfCluster, refusal)

    const overridden = await run(way.override)
    assert.equal(overridden.refusal, undefined)
    assert.ok(!overridden.sent?.includes(MARKER), overridden.sent)

    const [, line = '', environment] = /write "(shared: .*)" under environments\.(\w+)$/m.exec(refusal) ?? []
    assert.equal(environment, ENVIRONMENTS[kind])
    const shared = await run(parse(line) as Mapping)
    assert.equal(shared.refusal, undefined)
    // `p2p dev` builds and packs nothing.
    assert.ok(shared.sent?.includes(MARKER) || (kind === 'dev' && (way.web?.['build'] ?? way.web?.['files'])))
  })
  await fc.assert(property, { numRuns: RUNS })
})

test('harmless values, placeholders and secrets of the project need no key', async (t) => {
  const directory = temporaryDirectory(t)
  const property = fc.asyncProperty(HARMLESS, KIND, fc.boolean(), async (harmless, kind, isOmitted) => {
    const { refusal } = await derive(directory, kind, { harmless }, emptyEnvironment(kind, isOmitted))
    assert.equal(refusal, undefined)
  })
  await fc.assert(property, { numRuns: RUNS / 4 })
})
