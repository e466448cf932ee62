/*
 * Generates Compose projects without any safety key, in which all that lets a copy act as production carries a marker. The real Compose reads
 * them, which needs no engine and no cluster. A preview or an environment must be refused, or get no marker.
 */
import assert from 'node:assert/strict'
import { chmodSync, mkdtempSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { suite, type TestContext, test } from 'node:test'
import { parse, stringify } from 'yaml'
import { CURRENT_DOCKER } from '../../../scripts/parts.ts'
import { CliError } from '../../../src/base/errors.ts'
import type { CliContext } from '../../../src/client/context.ts'
import type { Session } from '../../../src/client/session/connect.ts'
import { readComposeFile } from '../../../src/project-file/compose/compose-file.ts'
import { projectServices } from '../../../src/project-file/compose/compose-services.ts'
import { findComposeFiles } from '../../../src/project-file/compose/find-compose-files.ts'
import { readProject } from '../../../src/project-file/project/read-project.ts'
import type { Project } from '../../../src/project-file/project/project.ts'
import { fc } from '../../support/fast-check.ts'
import {
  HARMLESS_VARIABLES,
  MARKER,
  PRODUCTION_COMMAND,
  PRODUCTION_VARIABLE,
  type Variable,
} from '../../support/production-values.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../../unit/bundles/archive/support.ts'
import { isLeftOut } from '../support/left-out.ts'

type Mapping = Record<string, unknown>
type Kind = 'preview' | 'staging' | 'pushed preview' | 'pushed staging' | 'pushed production'

interface Folder {
  /** Keys at the top of the file. */
  top?: Mapping
  web?: Mapping
  db?: Mapping
  files?: Record<string, string>
  /** The variables of the shell, or those of the push. */
  variables?: Record<string, string>
  merge?: string[]
}

/** One way in which production gets a marked value, and the same folder once the copy has its own. */
type Way = Folder & { overridden: Folder }

const RUNS = 30
const COMPOSE = join(CURRENT_DOCKER, 'usr/libexec/docker/cli-plugins/docker-compose')
const OWN = 'postgres://tester:own-password@test.example/shop'
const LIVE = 'postgres://app:hunter22@db.example/live'
const DOCKERFILE = { Dockerfile: 'FROM scratch\n' }

/** Returns all that a copy of the project gets, or else the refusal. */
async function derive(
  t: TestContext,
  kind: Kind,
  written: Folder,
): Promise<{ sent?: string; refusal?: string; read?: Project | undefined; printed?: string[] }> {
  const { top, files, variables = {}, merge } = written
  const tools = temporaryDirectory(t)
  writeFileSync(join(tools, 'docker'), `#!/bin/sh\n[ "$1" = compose ] && shift && exec ${COMPOSE} "$@"\n`)
  chmodSync(join(tools, 'docker'), 0o755)

  const environment = { ...Object.fromEntries(HARMLESS_VARIABLES), MAIN_URL: 'postgres://app:example@db/shop' }
  const web = {
    image: 'app',
    ...written.web,
    environment: { ...environment, ...(written.web?.['environment'] as Mapping) },
  }
  const db = { image: 'postgres:17', environment: { POSTGRES_PASSWORD: 'example' }, ...written.db }
  const folder = mkdtempSync(join(tools, 'shop-'))
  await writeFolder(folder, { 'compose.yaml': stringify({ name: 'shop', ...top, services: { web, db } }), ...files })

  const isPushed = kind.startsWith('pushed')
  const printed: string[] = []
  const cli = {
    workingDirectory: folder,
    environment: { PATH: [tools, '/usr/bin'].join(delimiter), ...(!isPushed && variables) },
    stderr: { write: (text: string) => printed.push(text) },
    ...(isPushed && { pushVariables: { prefix: 'shop-copy', values: variables } }),
  } as unknown as CliContext
  const flags = kind.endsWith('preview') ? { preview: 'idea' } : { environment: kind.replace('pushed ', '') }

  let read: Project | undefined
  try {
    read = await readProject(cli, undefined, { job: true, ...flags, ...(merge && { merge }) })
  } catch (error) {
    if (!(error instanceof CliError)) throw error
    return { refusal: error.message }
  }

  const [file = '', ...others] = await findComposeFiles(cli, undefined, merge)
  const project = await readComposeFile(cli, file, ...others)
  return { read, printed, sent: JSON.stringify(projectServices(file, { project, folder, environment: {} }).services) }
}

function waysOf([name, value]: Variable): Way[] {
  const line = `${name}='${value}'\n`
  const literal = { [name]: value }
  const variable = { [name]: `\${${name}}` }
  const own = { variables: { [name]: OWN } }
  const overridden = { web: { environment: variable }, ...own }
  const withOverride = (environment: Mapping): string => stringify({ services: { web: { environment } } })
  return [
    { web: { environment: literal }, overridden },
    { web: { environment: variable }, files: { '.env': line }, overridden: { ...overridden, files: { '.env': line } } },
    { web: { environment: { [name]: `\${${name}:-${value}}` } }, overridden },
    { web: { environment: { [name]: null } }, files: { '.env': line }, overridden },
    { files: { 'compose.override.yaml': withOverride(literal) }, overridden },
    {
      web: { extends: { file: 'base.yaml', service: 'web' } },
      files: { 'base.yaml': withOverride(literal) },
      overridden: {
        web: { environment: literal },
        files: { 'compose.preview.staging.yaml': withOverride({ [name]: OWN }) },
        merge: ['compose.preview.staging.yaml'],
      },
    },
    {
      web: { build: { context: '.', args: literal } },
      files: DOCKERFILE,
      overridden: { web: { build: { context: '.', args: variable } }, files: DOCKERFILE, ...own },
    },
    { top: { configs: { app: { content: line } } }, web: { configs: ['app'] }, overridden },
  ]
}

const ENV_FILES = { 'production.env': `ACCOUNT=${MARKER}\nLOG_FORMAT=json`, 'own.env': 'ACCOUNT=own\nLOG_FORMAT=json' }
const BY_VARIABLE = { web: { env_file: '${ENV_FILE:-./production.env}' }, files: ENV_FILES }
const SECRET_FILE = { top: { secrets: { pay: { file: '${FILE:-./pay.txt}' } } }, web: { secrets: ['pay'] } }
const SECRET_VARIABLE = { top: { secrets: { pay: { environment: 'PAY' } } }, web: { secrets: ['pay'] } }

const WAY: fc.Arbitrary<Way> = fc.oneof(
  { weight: 4, arbitrary: PRODUCTION_VARIABLE.chain((variable) => fc.constantFrom(...waysOf(variable))) },
  PRODUCTION_COMMAND.map((command): Way => {
    return { web: { command }, overridden: { web: { command: 'migrate ${TARGET}' }, variables: { TARGET: OWN } } }
  }),
  {
    weight: 2,
    arbitrary: fc.constantFrom<Way>(
      ...[{ env_file: 'production.env' }, { env_file: [{ path: './production.env' }] }, BY_VARIABLE.web].map((web) => ({
        web,
        files: ENV_FILES,
        overridden: { ...BY_VARIABLE, variables: { ENV_FILE: 'own.env' } },
      })),
      {
        ...SECRET_FILE,
        files: { 'pay.txt': MARKER },
        overridden: { ...SECRET_FILE, files: { 'own.txt': 'own' }, variables: { FILE: './own.txt' } },
      },
      {
        ...SECRET_VARIABLE,
        files: { '.env': `PAY=${MARKER}` },
        overridden: { ...SECRET_VARIABLE, files: { '.env': `PAY=${MARKER}` }, variables: { PAY: 'own' } },
      },
    ),
  },
)

suite('copies of a Compose project', { skip: isLeftOut('current Docker') && 'no Compose' }, () => {
  test('a copy is refused until it overrides or shares what would let it act as production', async (t) => {
    const kinds = fc.constantFrom<Kind>('preview', 'staging', 'pushed preview', 'pushed staging')
    const property = fc.asyncProperty(WAY, kinds, async (way, kind) => {
      const { refusal = '' } = await derive(t, kind, way)
      assert.match(refusal, /would inherit/)
      assert.ok(!refusal.includes(MARKER), refusal)

      const overridden = await derive(t, kind, way.overridden)
      assert.equal(overridden.refusal, undefined)
      assert.ok(!overridden.sent?.includes(MARKER), overridden.sent)

      const [, line = ''] = /write "(x-p2p-shared: .*)" at the top/.exec(refusal) ?? []
      const shared = await derive(t, kind, { ...way, top: { ...way.top, ...(parse(line) as Mapping) } })
      assert.equal(shared.refusal, undefined)
      assert.ok(shared.sent?.includes(MARKER))
    })
    await fc.assert(property, { numRuns: RUNS })
  })

  test("a fixed password of the project's own database is harmless, unless a copy could reach production's", async (t) => {
    assert.equal((await derive(t, 'preview', { db: { ports: ['5432:5432'] } })).refusal, undefined)

    const published = await derive(t, 'preview', { db: { ports: ['0.0.0.0:5432:5432'] } })
    assert.match(published.refusal ?? '', /compose\.yaml:\d+:\d+: a preview would inherit POSTGRES_PASSWORD of db/)

    const db = { environment: { POSTGRES_PASSWORD: '${PASSWORD}' } }
    const fromFile = await derive(t, 'preview', { db, files: { '.env': 'PASSWORD=hunter22' } })
    assert.match(fromFile.refusal ?? '', /would inherit POSTGRES_PASSWORD of db/)
  })

  test("the shell's variables are the preview's own, unless they repeat production's", async (t) => {
    const folder = { web: { environment: { DB: '${DB}' } }, files: { '.env': `DB=${LIVE}` } }
    assert.match((await derive(t, 'preview', { ...folder, variables: { DB: LIVE } })).refusal ?? '', /inherit DB/)
    assert.equal((await derive(t, 'preview', { ...folder, variables: { DB: `${LIVE}2` } })).refusal, undefined)

    const literal = { web: { environment: { DB: LIVE } }, variables: { DB: `${LIVE}2`, PGHOST: 'db.example' } }
    for (const kind of ['preview', 'pushed staging'] as const)
      assert.match((await derive(t, kind, literal)).refusal ?? '', /inherit DB/)
  })

  test('a push fills .env with its own variables, and production is not a copy', async (t) => {
    const folder = { web: { env_file: '.env' }, files: { '.env': `COLOUR=red\nDB=${LIVE}\n` } }
    assert.match(
      (await derive(t, 'pushed preview', folder)).refusal ?? '',
      /inherit DB .*p2p secrets set shop-copy\/DB/,
    )
    assert.equal((await derive(t, 'pushed preview', { ...folder, variables: { DB: OWN } })).refusal, undefined)
    assert.equal((await derive(t, 'pushed production', folder)).refusal, undefined)
    assert.match((await derive(t, 'preview', folder)).refusal ?? '', /inherit the file \.env in "env_file" of web/)
  })

  test("an environment is a project of its own, without production's hosts and URLs", async (t) => {
    const web = { expose: [80], 'x-p2p-hosts': ['${SITE:-live.example}'] }
    const sessionWith = (service: string): Session => {
      const hosts = [{ host: 'live.example', service }]
      return { call: async () => ({ hosts, nodes: [], artifacts: [], deployments: [] }) } as unknown as Session
    }

    for (const kind of ['staging', 'pushed staging'] as const) {
      const { read = assert.fail('it was refused'), printed = [] } = await derive(t, kind, { web })
      assert.deepEqual([read.name, read.environment], ['shop-staging', { name: 'staging', of: 'shop' }])
      await assert.rejects(read.members(sessionWith('shop-staging-web')), /shop-staging-web serves live\.example/)
      await read.members(sessionWith('shop-web'))
      assert.match(printed.join(''), /Left out of staging: live\.example/)

      const own = await derive(t, kind, { web, variables: { SITE: 'staging.example' } })
      await (own.read ?? assert.fail('it was refused')).members(sessionWith('shop-web'))
      assert.doesNotMatch(own.printed?.join('') ?? '', /Left out/)

      const calling = { ...web, environment: { API: 'https://${SITE:-live.example}/api' } }
      assert.match((await derive(t, kind, { web: calling })).refusal ?? '', /API of web, which holds a URL/)
      assert.equal((await derive(t, kind, { web: calling, variables: { SITE: 'staging.example' } })).refusal, undefined)
    }
  })

  test('mounted files, files in the image, backups and shared names are checked', async (t) => {
    const refusalOf = async (kind: Kind, folder: Folder): Promise<string> =>
      (await derive(t, kind, folder)).refusal ?? ''

    const mounted = {
      web: { volumes: ['./app.yaml:/app.yaml:ro'] },
      files: { 'app.yaml': 'database: { host: db.example }' },
    }
    assert.match(await refusalOf('preview', mounted), /the file app\.yaml in "volumes" of web, which names a database/)
    assert.equal(await refusalOf('preview', { ...mounted, files: { 'app.yaml': 'database: { host: db }' } }), '')

    const built = { web: { build: '.' }, files: { Dockerfile: 'FROM scratch\nCOPY .env .', '.env': `DB=${LIVE}` } }
    assert.match(await refusalOf('preview', built), /the file \.env in the image of web/)
    assert.equal(await refusalOf('preview', { ...built, files: { ...built.files, '.dockerignore': '.env' } }), '')

    const backedUp = { top: { 'x-p2p-backup': { to: '/mnt/nas' } } }
    assert.match(await refusalOf('pushed staging', backedUp), /production's backup destination/)
    assert.equal(await refusalOf('pushed preview', backedUp), '')

    const unknown = { top: { 'x-p2p-shared': { preview: ['MAIN_URI'] } } }
    assert.match(await refusalOf('preview', unknown), /no variable, file or key named MAIN_URI.* Did you mean MAIN_URL/)
    assert.match(await refusalOf('preview', { top: { 'x-p2p-shared': ['A'] } }), /x-p2p-shared: must be a map/)
  })
})
