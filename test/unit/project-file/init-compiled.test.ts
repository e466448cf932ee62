import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { proposeProject } from '../../../src/project-file/init/propose-project.ts'
import { parseProjectFile } from '../../../src/project-file/project/project-file.ts'
import { temporaryDirectory } from '../../support/temporary-directory.ts'
import { writeFolder } from '../bundles/archive/support.ts'

type Files = Record<string, string>

const RESOURCES = 'src/main/resources'
const PROPERTIES = `${RESOURCES}/application.properties`
const MAIN = 'func main() {}'
const H2 = { 'pom.xml': pom('spring-boot-starter-data-jpa', 'h2') }
const KEPT = { volumes: ['data:data'] }

function pom(...artifacts: string[]): string {
  return artifacts.map((name) => `<artifactId>${name}</artifactId>`).join('')
}

async function propose(t: TestContext, files: Files) {
  const folder = temporaryDirectory(t)
  await writeFolder(folder, files)
  const { text } = await proposeProject(folder, { name: 'shop' })
  const { services } = parseProjectFile(text, 'p2p.yaml')
  return { services, web: services['web'], comments: text.replaceAll(/\n# +/g, ' ') }
}

test('PocketBase gets its command, and a volume where it keeps its data', async (t) => {
  const app = { 'go.mod': 'module shop\nrequire github.com/pocketbase/pocketbase v0.30.0', 'main.go': MAIN }
  assert.partialDeepStrictEqual((await propose(t, app)).web, {
    ...KEPT,
    command: 'bin/shop serve --http 127.0.0.1:$PORT --dir pb_data',
    volumes: ['data:pb_data'],
  })

  const Dockerfile = 'FROM alpine\nCOPY . .\nCMD ["/pb/shop", "serve", "--http=0.0.0.0:8090"]'
  assert.deepEqual((await propose(t, { ...app, Dockerfile })).web?.volumes, ['data:/pb/pb_data'])
})

test('cmd/migrate is no server, and its arguments are left to the user', async (t) => {
  const { web, comments } = await propose(t, {
    'go.mod': 'module shop\nrequire github.com/lib/pq v1.0.0',
    'cmd/store/main.go': MAIN,
    'cmd/migrate/main.go': MAIN,
  })

  assert.equal(web?.release, undefined)
  assert.match(comments, /Set "release" to bin\/migrate/)
  assert.doesNotMatch(comments, /server is not known/)
})

test('each server of a Go workspace or a Maven project gets a service, and no library does', async (t) => {
  const workspace = await propose(t, {
    'go.work': 'use ./api\nuse ./core',
    'api/go.mod': 'module api',
    'api/main.go': MAIN,
    'core/go.mod': 'module core',
    'core/core.go': 'package core',
  })
  assert.deepEqual(Object.keys(workspace.services), ['api'])

  const parent = `<parent>${pom('top')}</parent>`
  const { services } = await propose(t, {
    'pom.xml': `${pom('top')}<module>core</module><module>store</module><module>admin</module>`,
    'core/pom.xml': parent + pom('core', 'postgresql'),
    'store/pom.xml': parent + pom('store', 'core', 'spring-boot-starter-web'),
    'store/src/main/java/App.java': '@SpringBootApplication',
    'admin/pom.xml': parent + pom('admin', 'spring-boot-starter-web'),
    'admin/src/main/java/App.java': '@SpringBootApplication',
  })
  assert.deepEqual(Object.keys(services), ['db', 'store', 'admin'])
  assert.ok(services['store']?.env?.['SPRING_DATASOURCE_URL'])
  assert.equal(services['admin']?.env?.['SPRING_DATASOURCE_URL'], undefined)
})

test('an app that is internal gets no host in the default domain', async (t) => {
  const apps: Files[] = [
    { 'pom.xml': pom('spring-boot-starter-web', 'spring-cloud-config-server') },
    { Dockerfile: 'FROM a\nEXPOSE 4000', 'fly.toml': 'app = "shop"' },
  ]
  for (const files of apps) {
    const folder = temporaryDirectory(t)
    await writeFolder(folder, files)
    const { text } = await proposeProject(folder, { name: 'shop', domain: 'apps.example' })

    assert.equal(parseProjectFile(text, 'p2p.yaml').services['web']?.hosts, undefined)
    assert.match(text, /web gets no host/)
  }
})

test('a database inside a Java app is kept in a volume', async (t) => {
  const urls: [written: string, proposed: string | undefined][] = [
    ['jdbc:h2:file:./data/shop', undefined],
    ['jdbc:h2:~/shop;PASSWORD=hunter2', 'jdbc:h2:file:./data/app'],
    ['${DB:jdbc:h2:mem:shop;MODE=MySQL;DB_CLOSE_DELAY=-1}', 'jdbc:h2:file:./data/app;MODE=MySQL'],
    ['jdbc:sqlite:shop.db', 'jdbc:sqlite:./data/app.db'],
  ]
  for (const [written, proposed] of urls) {
    const { web } = await propose(t, { ...H2, [PROPERTIES]: `spring.datasource.url=${written}` })
    assert.partialDeepStrictEqual(web, KEPT)
    assert.equal(web?.env?.['SPRING_DATASOURCE_URL'], proposed)
  }
})

test('a SQLite file beside Go or Java code is kept, unless the code computes its folder', async (t) => {
  const go = { 'go.mod': 'module shop\nrequire modernc.org/sqlite v1.0.0' }
  const apps: [Files, keep: object | undefined][] = [
    [{ ...go, 'main.go': 'sql.Open("sqlite", "file:./shop.db?_fk=1")' }, { 'shop.db': 'data' }],
    [
      { 'pom.xml': pom('sqlite-jdbc'), 'src/main/java/App.java': 'connect("jdbc:sqlite:shop.db")' },
      { 'shop.db': 'data' },
    ],
    [{ ...go, 'main.go': 'filepath.Join(home, "shop.db")' }, undefined],
  ]
  for (const [files, keep] of apps) assert.deepEqual((await propose(t, files)).web?.keep, keep)
})

test('H2 still gets its tables after it has left memory', async (t) => {
  const { web, comments } = await propose(t, { ...H2, [`${RESOURCES}/schema.sql`]: 'create table a (n int);' })
  assert.partialDeepStrictEqual(web?.env, {
    SPRING_JPA_HIBERNATE_DDLAUTO: 'update',
    SPRING_SQL_INIT_MODE: 'always',
    SPRING_SQL_INIT_CONTINUEONERROR: 'true',
  })
  assert.match(comments, /keep H2 in memory/)
})

test('a script that would empty H2 at each start gets a warning instead of a volume', async (t) => {
  const { web, comments } = await propose(t, { ...H2, [`${RESOURCES}/schema.sql`]: 'drop table a if exists;' })
  assert.equal(web?.volumes, undefined)
  assert.match(comments, /H2 database in memory, so each restart empties it.*schema\.sql safe to run/)
})

test('a profile inside application.yml is activated, and its settings count', async (t) => {
  const settings = [
    'version: @project.version@',
    'spring:',
    '  profiles: { active: "dev,mail" }',
    '  datasource: { url: "jdbc:h2:mem:a", driverClassName: org.h2.Driver }',
    '---',
    'spring.config.activate.on-profile: prod',
    'spring.datasource.url: jdbc:mysql://localhost/shop',
  ]
  const { web } = await propose(t, {
    'pom.xml': pom('spring-boot-starter-web', 'postgresql', 'mysql-connector-j'),
    [`${RESOURCES}/application.yml`]: settings.join('\n'),
  })
  assert.partialDeepStrictEqual(web?.env, {
    SPRING_PROFILES_ACTIVE: 'prod,mail',
    SPRING_DATASOURCE_DRIVERCLASSNAME: 'com.mysql.cj.jdbc.Driver',
  })
})

test('each Java framework learns of HTTPS', async (t) => {
  const expected = {
    'spring-boot-starter-web': { SERVER_FORWARD_HEADERS_STRATEGY: 'native' },
    'quarkus-rest': { QUARKUS_HTTP_PROXY_PROXY_ADDRESS_FORWARDING: 'true' },
    'micronaut-session': { MICRONAUT_SESSION_HTTP_COOKIE_SECURE: 'true' },
  }
  for (const [artifact, env] of Object.entries(expected))
    assert.partialDeepStrictEqual((await propose(t, { 'pom.xml': pom(artifact) })).web?.env, env)
})
