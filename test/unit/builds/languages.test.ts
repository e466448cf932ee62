import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { forClassicBuilder } from '../../../src/builds/dockerfile/for-classic-builder.ts'
import { planDockerfile } from '../../../src/builds/dockerfile/stages.ts'
import { instructionsOf, jsonList } from '../../../src/builds/dockerfile/syntax.ts'
import { containerCommand } from '../../../src/builds/languages/generated-form.ts'
import { generateDockerfile, languageOf } from '../../../src/builds/languages/generate-dockerfile.ts'
import { parseImageConfig } from '../../../src/bundles/index.ts'
import { fc } from '../../support/fast-check.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

type Files = Record<string, string>

const FLASK = { 'app.py': 'app = Flask(__name__)', 'requirements.txt': 'flask' }
const RACK = { Gemfile: "gem 'puma'", 'config.ru': '' }

async function generated(t: TestContext, files: Files, settings: object = {}): Promise<string> {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, files)
  const language = languageOf(folder)
  return language
    ? (await generateDockerfile(folder, language, { variables: [], secrets: [], volumes: [], ...settings })).text
    : ''
}

test('the images have the version that the project asks for, and suit the classic builder too', async (t) => {
  const lock = JSON.stringify({ packages: [{ require: { php: '~8.1.0 || ~8.2.0' } }] })
  const projects: [Files, images: string][] = [
    [FLASK, 'python:3.13'],
    [{ ...FLASK, 'pyproject.toml': '[tool.poetry.dependencies]\npython = "~3.11"' }, 'python:3.11'],
    [
      { 'build.gradle': '', 'gradle/wrapper/gradle-wrapper.properties': 'gradle-7.4.2-bin.zip' },
      'eclipse-temurin:17-jre gradle:jdk17',
    ],
    [{ ...FLASK, '.python-version': '3.11.4' }, 'python:3.11.4'],
    [{ ...FLASK, 'pyproject.toml': '[project]\nrequires-python = ">=3.9,<3.12"' }, 'python:3.11'],
    [
      { ...FLASK, '.tool-versions': 'python 3.16\nnodejs 22.1.0', 'package.json': '{}' },
      'python:3.16 node:22.1.0-slim',
    ],
    [{ ...RACK, '.ruby-version': 'ruby-3.2.2' }, 'ruby:3.2.2'],
    [{ ...RACK, 'Gemfile.lock': '    puma (6)\nRUBY VERSION\n   ruby 3.1.4p223' }, 'ruby:3.1.4'],
    [{ 'public/index.php': '' }, 'php:8.4-apache'],
    [
      { 'index.php': '', 'composer.json': '{"require":{"php":"^8.1"}}', 'composer.lock': lock },
      'php:8.2-apache composer:2',
    ],
    [{ 'go.mod': 'module a\ngo 1.30.1' }, 'debian:stable-slim golang:1.30'],
    [{ 'pom.xml': '<java.version>1.8</java.version>' }, 'eclipse-temurin:8-jre maven:3-eclipse-temurin-8'],
    [{ 'build.gradle': 'JavaLanguageVersion.of(17)' }, 'eclipse-temurin:17-jre gradle:jdk17'],
    [{ 'build.gradle': '', '.tool-versions': 'java temurin-25.0.1+8' }, 'eclipse-temurin:25-jre gradle:jdk25'],
  ]
  const config = parseImageConfig('{"os":"linux","architecture":"amd64","rootfs":{}}')
  for (const [files, expected] of projects) {
    const images = new Set<string>()
    const baseOf = async (tag: string) => (images.add(tag), { tag, config })
    const file = { name: 'Dockerfile', text: await generated(t, files), platform: 'linux/amd64' }
    forClassicBuilder(await planDockerfile(file, { args: {}, baseOf }), 'label')
    assert.equal([...images].join(' '), expected)
  }
})

test('an unknown version, contradicting pins and an odd document root are refused', async (t) => {
  await assert.rejects(generated(t, { ...FLASK, '.python-version': '3.12 AS other' }), /not a known version/)
  await assert.rejects(
    generated(t, { ...FLASK, '.python-version': '3.12', 'runtime.txt': 'python-3.9.1' }),
    /3\.12, but runtime\.txt asks for 3\.9\.1/,
  )
  await assert.rejects(
    generated(t, { 'composer.json': '{}', Procfile: 'web: heroku-php-apache2 ../etc' }),
    /cannot be a document root/,
  )
})

test('the programs that a command names exist and can run', async (t) => {
  const server = { 'go.mod': 'module a', 'cmd/server/main.go': 'func main() {}', Procfile: 'web: bin/server' }
  assert.match(await generated(t, server), /-o bin\/server \.\/cmd\/server/)
  assert.match(
    await generated(t, { ...RACK, 'bin/bundle': '#!/usr/bin/env ruby\r\n' }),
    /sed -i 's\/\\r\$\/\/' bin\/bundle/,
  )
  await assert.rejects(
    generated(t, { ...RACK, Gemfile: "ruby '3.2.0'\ngem 'puma'", '.ruby-version': '3.2.2' }),
    /but Gemfile/,
  )
})

test("a Go app's image also has the program that migrates", async (t) => {
  const main = 'package main\nfunc main() {}'
  const text = await generated(t, { 'go.mod': 'module a', 'main.go': main, 'cmd/migrate/main.go': main })
  assert.match(text, /go build -trimpath -o bin\/migrate \.\/cmd\/migrate/)
})

test("Node.js and a site's generator get no Dockerfile", async (t) => {
  const node = { 'package.json': '{"scripts":{"start":"node server.js"}}', 'server.js': '' }
  const projects: Files[] = [
    { ...FLASK, ...node },
    { ...RACK, ...node, Procfile: 'web: npm start' },
    { 'requirements.txt': 'mkdocs' },
    { 'go.mod': 'module a', 'hugo.toml': '' },
  ]
  for (const files of projects) assert.equal(await generated(t, files), '')
})

test("a server's command listens on all addresses, and replaces its shell", () => {
  const commands = {
    'gunicorn -b 127.0.0.1:{port} app:app': 'exec gunicorn -b 0.0.0.0:$PORT app:app',
    'flask db upgrade && uvicorn main:app': 'flask db upgrade && exec uvicorn --port $PORT --host 0.0.0.0 main:app',
    'gunicorn -k uvicorn.workers.UvicornWorker a':
      'exec gunicorn --bind 0.0.0.0:$PORT -k uvicorn.workers.UvicornWorker a',
    'A=1 bundle exec puma': 'exec env A=1 bundle exec puma --port $PORT',
    'php artisan migrate; vendor/bin/heroku-php-nginx public/': 'php artisan migrate; exec apache2-foreground',
    'if true; then server; fi': 'if true; then server; fi',
    'server "a; b" | tee': 'server "a; b" | tee',
  }
  for (const [written, expected] of Object.entries(commands)) assert.equal(containerCommand(written, true), expected)
})

test('text from a repository adds no instruction, and reaches its command as one word', async (t) => {
  const unit = fc.constantFrom(
    '\nFROM other\n',
    '\\',
    '\r',
    '"',
    "'",
    ' <<EOF',
    '$(exit 3)',
    '`',
    ' ',
    '#',
    'é',
    '--mount=a',
    ';',
  )
  const instructionsWith = async (text: string) => {
    const files = {
      'pyproject.toml': `[project]\ndependencies = [${JSON.stringify(text)}]`,
      Procfile: `web: run ${text}`,
    }
    return instructionsOf(await generated(t, files, { command: text, volumes: [`/app/${text}`] }))
  }
  const shapeOf = (all: ReturnType<typeof instructionsOf>) =>
    all.map(({ keyword, flags, heredoc }) => [keyword, flags, heredoc])
  const usual = shapeOf(await instructionsWith('plain'))
  const property = fc.asyncProperty(fc.string({ unit, minLength: 1, maxLength: 5 }), async (text) => {
    const all = await instructionsWith(text)
    assert.deepEqual(shapeOf(all), usual)
    const lines = all
      .filter((each) => /mkdir(?!.*chown)|pip install/.test(each.text))
      .map((each) => jsonList(each.text)?.[2] ?? each.text)
    const script = ['mkdir() { printf %s "$2"; }; pip() { printf %s "$2"; }', ...lines].join('\n')
    assert.equal(String(execFileSync('sh', ['-ec', script])), `${text.replaceAll("'", '"')}/app/${text}`)
  })
  await fc.assert(property, { numRuns: 40 })
})

test('no name of a folder, module, extension or tool reaches a shell as code', async (t) => {
  for (const code of [';evil', '$(evil)', '`evil`', "';evil;'", '\nRUN evil', ' --evil']) {
    const name = `a${code}`
    const assets = JSON.stringify({ packageManager: `pnpm@10.1.0${code}`, engines: { yarn: `1${code}` } })
    const projects: Files[] = [
      { 'go.mod': `module ${name}`, 'main.go': 'func main() {}', [`cmd/${name}/main.go`]: 'func main() {}' },
      { 'index.php': '', 'composer.json': JSON.stringify({ require: { [`ext-${name}`]: '*' } }) },
      {
        'index.php': '',
        'composer.json': '{}',
        'composer.lock': JSON.stringify({ packages: [{ require: { [`ext-${name}`]: '*' } }] }),
      },
      { ...RACK, 'package.json': assets },
      { ...RACK, 'package.json': assets.replace('packageManager', 'other'), 'yarn.lock': '' },
      { ...RACK, 'Gemfile.lock': `    puma (6)\nPLATFORMS\n  ${name}\n` },
      { 'pom.xml': `<artifactId>${name}</artifactId><java.version>21${code}</java.version>` },
    ]
    for (const files of projects) {
      const text = await generated(t, files)
      assert.match(text, /^FROM /)
      assert.doesNotMatch(text, /evil/)
    }
  }
})

test("PHP's own extensions do not come from PECL, and one without a library is refused", async (t) => {
  const needing = (name: string) =>
    generated(t, { 'index.php': '', 'composer.json': `{"require":{"ext-${name}":"*"}}` })
  for (const name of ['snmp', 'odbc', 'pdo_odbc'])
    assert.match(await needing(name), new RegExp(`ext-install .* ${name} `))
  await assert.rejects(needing('imap'), /ext-imap.* Debian 13 no longer has/)
})

test('Apache denies the scripts and folders that the project uses for another purpose', async (t) => {
  const folder = temporaryDirectory(t)
  const hidden = ['cron.php', 'a "b" #$c.php', 'admin/run.php']
  const served = ['index.php', 'cron_php', 'administration.php']
  await writeFolder(folder, Object.fromEntries([...hidden, ...served].map((path) => [path, ''])))
  const reserved = ['.', '..', 'admin', ...hidden.slice(0, 2)].map((path) => ({ path: join(folder, path) }))
  const { text } = await generateDockerfile(folder, 'php', { variables: [], secrets: [], volumes: [], reserved })
  const patterns = [...text.matchAll(/=~ m#(.*)#i">/g)].map(([, pattern = '']) => new RegExp(pattern, 'i'))
  const isDenied = (path: string): boolean => patterns.some((pattern) => pattern.test(`/app/${path}`))
  assert.deepEqual([...hidden, ...served].filter(isDenied), hidden)
})
