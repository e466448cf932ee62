import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { generateDockerfile } from '../../../src/builds/languages/generate-dockerfile.ts'
import { generatedContext } from '../../../src/builds/languages/generated-context.ts'
import { buildCommands } from '../../../src/builds/tool/commands.ts'
import { findSource, siblingNotes } from '../../../src/builds/tool/source-files.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'
import { fakeUser } from '../cli/fake-context.ts'

type Files = Record<string, string>

const SETTINGS = { variables: [], secrets: [], volumes: ['uploads'] }
const GO = { 'api/go.mod': 'module a\nreplace l => ../lib', 'api/main.go': 'func main() {}', 'lib/go.mod': 'module l' }
const GO_WORK = { ...GO, 'api/go.mod': 'module a', 'go.work': 'use (\n\t./api\n\t./lib // shared\n)' }
const CHILD = '<parent><artifactId>top</artifactId></parent><artifactId>api</artifactId>'

async function repository(t: TestContext, files: Files): Promise<string> {
  const root = join(temporaryDirectory(t), 'repository')
  await writeFolder(root, files)
  execFileSync('git', ['init', '-q', root])
  return root
}

function emptyFiles(paths: readonly string[]): Files {
  return Object.fromEntries(paths.map((path) => [path, '']))
}

test('a build gets the siblings that its files refer to, and no others', async (t) => {
  const projects: Files[] = [
    GO,
    { ...GO_WORK, 'api/main.go': 'import "l/words"' },
    { 'api/pom.xml': CHILD, 'pom.xml': '<artifactId>top</artifactId>' },
    { 'api/settings.gradle': 'includeBuild("../lib")', 'lib/settings.gradle': 'includeBuild "../base"', 'base/a': '' },
    { 'api/Gemfile': "gem 'a', path: '../lib'\n# gem 'b', path: '../other'", 'lib/a.gemspec': '' },
    { 'api/composer.json': '{"repositories":[{"type":"path","url":"../*"}]}', 'lib/composer.json': '{}' },
  ]
  for (const files of projects) {
    const root = await repository(t, { ...files, 'other/notes.txt': '' })
    const { folder, paths } = await findSource(join(root, 'api'))
    assert.deepEqual({ folder, paths }, { folder: 'api', paths: Object.keys(files).sort() })
  }
})

test('a module that needs nothing from its workspace is built alone', async (t) => {
  const projects: Files[] = [
    GO_WORK,
    { ...GO, 'api/vendor/modules.txt': '' },
    { 'pom.xml': '<artifactId>all</artifactId><module>api</module>', 'api/pom.xml': CHILD },
  ]
  for (const files of projects) assert.equal((await findSource(join(await repository(t, files), 'api'))).folder, '')
})

test('neither a path nor a link takes a build out of the repository', async (t) => {
  const root = await repository(t, { 'api/Gemfile': "gem 'a', path: '../../private'\ngem 'b', path: '../link'" })
  await writeFolder(join(root, '../private'), { 'a.gemspec': '' })
  symlinkSync('../private', join(root, 'link'))

  const source = await findSource(join(root, 'api'))
  assert.deepEqual(source.paths, ['Gemfile'])
  assert.match(siblingNotes(source).join(), /does not get \.\.\/\.\.\/private, which is outside the repository/)
})

test("a Java module is built from its project's root, with the version that it inherits", async (t) => {
  const projects: [Files, RegExp][] = [
    [
      { 'pom.xml': '<artifactId>top</artifactId><module>api</module><java.version>17<', 'api/pom.xml': CHILD },
      /temurin-17 .*cd \.\. && mvn .* --projects api --also-make/s,
    ],
    [
      { 'settings.gradle': "include ':api'", 'build.gradle': 'jvmToolchain(17)', 'api/build.gradle': '' },
      /jdk17 .*cd \.\. && gradle .* --project-dir api/s,
    ],
  ]
  for (const [files, expected] of projects) {
    const { text } = await generateDockerfile(join(await repository(t, files), 'api'), 'java', SETTINGS)
    assert.match(text, expected)
    assert.match(text, /^WORKDIR \/app\/api$/m)
    assert.match(text, /mkdir .*\/app\/api\/uploads/)
  }
})

test("a service's JavaScript packages are installed in its own folder, although it has siblings", async (t) => {
  const root = await repository(t, { ...GO, 'api/package.json': '{}' })
  const { install } = buildCommands(await findSource(join(root, 'api')))
  assert.equal(install.at(-1)?.folder, 'api')
})

test('a .dockerignore keeps only private files from a generated Dockerfile', async (t) => {
  const needed = ['README.md', 'pom.xml', 'src/main/java/token/Keys.java', 'src/main/resources/application.yml']
  const unwanted = ['.env', 'backup.sql', 'certs/site.pem', 'dev.sqlite3', 'secrets.yaml']
  const projects: [rules: string[], withheld: string[]][] = [
    [['*', '!target'], unwanted],
    [
      ['*.md', 'src', '.env', '*.sql', 'certs', '*.sqlite3', 'secrets.*', 'prod.yaml'],
      [...unwanted, 'prod.yaml'],
    ],
  ]
  for (const [rules, withheld] of projects) {
    const root = await repository(t, { ...emptyFiles([...needed, ...withheld]), '.dockerignore': rules.join('\n') })
    execFileSync('git', ['-C', root, 'add', '.'])
    assert.deepEqual((await generatedContext(root)).paths, ['.dockerignore', ...needed])
  }
})

test('p2p init --dockerfile writes the context and the ignore file for a service with siblings', async (t) => {
  const user = fakeUser(t)
  const project = 'name: shop\nservices:\n  api: { path: api, build: true, volumes: ["data:files"] }\n'
  await writeFolder(user.folder, { ...GO, 'p2p.yaml': project, 'api/.dockerignore': '*', 'api/site.key': '' })

  const { code, stderr } = await user.run('init', '--dockerfile', '--from', 'api')
  assert.equal(code, 0, stderr)

  const read = (path: string): string => readFileSync(join(user.folder, path), 'utf8')
  assert.match(read('p2p.yaml'), /data:\/app\/api\/files.*context: \.\., dockerfile: api\/Dockerfile/s)
  assert.match(read('api/Dockerfile.dockerignore'), /^api\/site\.key$/m)
})
