/*
 * Docker Compose must read the same services from a converted template as from the original with its `.env`. The templates are generated, or with
 * P2P_TEST_CATALOGUE, those in a checkout of a real catalogue.
 */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { stringify } from 'smol-toml'
import { PARTS_DIRECTORY } from '../../../scripts/parts.ts'
import { messageOf } from '../../../src/base/errors.ts'
import { dotEnvOf } from '../../../src/cli/deploy/write-template.ts'
import { parseComposeProject } from '../../../src/project-file/compose/compose-file.ts'
import { projectServices } from '../../../src/project-file/compose/compose-services.ts'
import { templateHosts } from '../../../src/templates/template-hosts.ts'
import { convertTemplate } from '../../../src/templates/tool/convert.ts'
import { TemplateSecrets } from '../../../src/templates/tool/template-secrets.ts'
import { readSettings } from '../../../src/templates/tool/template-settings.ts'
import { fc } from '../../support/fast-check.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { isLeftOut } from '../support/left-out.ts'

const COMPOSE = join(PARTS_DIRECTORY, 'sid/usr/libexec/docker/cli-plugins/docker-compose')
const REQUEST = { template: 'catalogue/app', project: 'app', domain: 'apps.example' }
/** The user's shell, which a converted file must not read. */
const SHELL = { A: 'leak', B: 'leak', UNSET: 'leak' }

function composeConfig(cwd: string, files: Record<string, string>, env = {}): string {
  for (const [path, text] of Object.entries(files)) {
    mkdirSync(dirname(join(cwd, path)), { recursive: true })
    writeFileSync(join(cwd, path), text)
  }
  return execFileSync(COMPOSE, ['--project-name=app', 'config', '--format=json'], {
    cwd,
    env,
    encoding: 'utf8',
    stdio: 'pipe',
  })
}

/** Leaves out what the conversion changes on purpose: the scheme, the files' folder, routed ports, and files that become secrets. */
function comparable(json: string, hidden: readonly string[]): unknown {
  const text = json.replace(/\b(http|ws)s(?=:\/\/[\w.-]+\.apps\.example)/g, '$1').replaceAll('/code/files', '/files')
  const services: Record<string, { ports?: { published?: string }[]; volumes?: { target: string }[] }> = JSON.parse(
    text,
    (key, value: unknown) => (key === 'p2p-hosts' ? undefined : value),
  ).services
  return Object.entries(services).map(([key, { ports = [], volumes = [], ...service }]) => ({
    key,
    environment: {},
    ...service,
    ports: ports.filter(({ published }) => published),
    volumes: volumes.filter(({ target }) => !hidden.includes(target)),
    expose: undefined,
    secrets: undefined,
  }))
}

/** Lists the differences, other than a fixed password that was replaced. */
function differences(actual: unknown, expected: unknown, path = ''): string[] {
  if (actual instanceof Object && expected instanceof Object)
    return [...new Set([...Object.keys(actual), ...Object.keys(expected)])].flatMap((key) =>
      differences(Reflect.get(actual, key), Reflect.get(expected, key), `${path}.${key}`),
    )
  const parts = typeof actual === 'string' ? actual.split(/[a-z\d]{28}-Aa1/) : []
  const isReplaced =
    parts.length > 1 && new RegExp(`^${parts.map((part) => RegExp.escape(part)).join('.+')}$`).test(String(expected))
  return isReplaced || (actual ?? null) === (expected ?? null)
    ? []
    : [`${path}: ${JSON.stringify(actual)} is not ${JSON.stringify(expected)}`]
}

/** @param reach is called with each stage that the template passes */
function check(root: string, toml: string, compose: string, reach: (stage: string) => void = () => {}): void {
  const folder = join(root, 'code')
  rmSync(folder, { recursive: true, force: true })
  const { files, secrets, notes = [], warnings = [] } = convertTemplate({ toml, compose, origin: 'a test' }, REQUEST)
  reach('converted')
  for (const topic of ["Docker's socket", 'Replaced a fixed', 'has a fixed', 'no host yet', 'needs a value'])
    if ([...notes, ...warnings].some((text) => text.includes(topic))) reach(topic)
  const same = new TemplateSecrets(secrets)
  const { env, domains } = readSettings(toml, templateHosts(REQUEST), same)
  const original = composeConfig(folder, { 'compose.yaml': compose, '.env': `APP_NAME=app\n${same.withValues(env)}` })
  reach('original is valid')
  const texts = Object.fromEntries(files.map(({ path, text }) => [path, text]))
  const converted = assertValid(() => composeConfig(folder, { ...texts, '.env': dotEnvOf(secrets) }, SHELL))
  for (const value of Object.values(secrets))
    assert.ok(value.length < 8 || !files.some(({ text }) => text.includes(value)), 'a file holds a secret')
  const project = parseComposeProject(converted, 'compose.yaml')
  const hidden = Object.values(project.services).flatMap((service) =>
    service.secrets.flatMap(({ target }) => target ?? []),
  )
  // These two helpers give a new value each time.
  if (!/\$\{(randomPort|timestamp\w*)\}/.test(toml)) {
    assert.deepEqual(differences(comparable(converted, hidden), comparable(original, hidden)), [])
    reach('equal')
  }
  for (const { key, manifest } of projectServices('compose.yaml', { project, folder, environment: secrets }).services) {
    const port = domains.find(({ serviceName }) => serviceName === key)?.port
    if (port && !warnings.some((text) => text.startsWith(`Port ${port} of ${key} `)))
      assert.equal(manifest.web?.port, `tcp${port}`)
  }
  reach('deployable')
}

function assertValid(read: () => string): string {
  try {
    return read()
  } catch (error) {
    return assert.fail(messageOf(error))
  }
}

const joined = (...parts: string[]) => fc.array(fc.constantFrom(...parts), { maxLength: 4 }).map((all) => all.join('/'))
const SETTING = fc
  .tuple(
    joined('x', 'a b', '#', '${key}', '${password:12}', '${base64}', '${main_domain}', '${A}', '${UNSET:-d}'),
    fc.constantFrom('@', '"@"', "'@'", 'v@ # comment'),
  )
  .map(([value, form]) => form.replace('@', () => value))
const USE = joined(
  'no',
  '010',
  ': "',
  '\n',
  '$$A',
  '$A',
  '${B}',
  '${UNSET}',
  '${A:-${B}}',
  '${B-x}',
  '${UNSET-$A}',
  '${A:+y}',
  '${B+z}',
)

if (!isLeftOut('current Docker')) {
  test('a generated template means the same after its conversion', (t) => {
    const root = temporaryDirectory(t)
    let compared = 0
    fc.assert(
      fc.property(
        SETTING,
        SETTING,
        fc.array(USE, { minLength: 6, maxLength: 6 }),
        fc.boolean(),
        (A, B, uses, isList) => {
          const toml = stringify({
            variables: { main_domain: '${domain}', key: '${hash:32}' },
            config: {
              env: isList ? [`A=${A}`, `B=${B}`] : { A, B },
              domains: [{ serviceName: 'web', port: 8080, host: '${main_domain}' }],
            },
          })
          const web = {
            image: 'web:1',
            ports: ['9000:90'],
            environment: ['A', 'UNSET', ...uses.map((use, index) => `V${index}=${use}`)],
          }
          const worker = { image: 'web:1', env_file: '.env', environment: { B: uses[0] }, command: ['run', ...uses] }
          check(
            root,
            toml,
            JSON.stringify({ services: { web, worker } }),
            (stage) => (compared += Number(stage === 'equal')),
          )
        },
      ),
      { numRuns: 30 },
    )
    assert.equal(compared, 30)
  })

  test('Compose reads back any secret from .env', (t) => {
    const texts = fc
      .sample(fc.array(fc.constantFrom('\\', 'n', '0', '$', '${A}', '"', "'", '\n', ' #', 'é')), 200)
      .map((all) => all.join(''))
    const values = Object.fromEntries(texts.map((text, index) => [`V${index}`, text]))
    const json = composeConfig(temporaryDirectory(t), {
      'compose.yaml': 'services: { web: { image: web, env_file: .env } }',
      '.env': dotEnvOf(values),
    })
    assert.deepEqual(parseComposeProject(json, 'compose.yaml').services['web']?.environment, values)
  })

  const catalogue = process.env['P2P_TEST_CATALOGUE']
  if (catalogue) {
    test('each template of a catalogue means the same, or is refused with a cause', { timeout: 1_800_000 }, (t) => {
      const root = temporaryDirectory(t)
      const counts = new Map<string, number>()
      const wrong = [] as string[]
      const count = (stage: string): void => void counts.set(stage, (counts.get(stage) ?? 0) + 1)
      for (const id of readdirSync(join(catalogue, 'blueprints'))) {
        const read = (file: string): string => readFileSync(join(catalogue, 'blueprints', id, file), 'utf8')
        count('templates')
        try {
          check(root, read('template.toml'), read('docker-compose.yml'), count)
        } catch (error) {
          if (error instanceof assert.AssertionError) wrong.push(id)
          console.log(`${id}: ${messageOf(error).replaceAll(/\s+/g, ' ').slice(0, 500)}`)
        }
      }
      console.log(counts)
      assert.deepEqual(wrong, [])
    })
  }
}
