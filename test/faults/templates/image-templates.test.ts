/* Takes each built-in template with an image through its life. The applications are real, and their images are those of scripts/stand-ins. */
import { startEngine, type TestEngine } from '../../e2e/support/engine.ts'
import assert from 'node:assert/strict'
import { TEMPLATE_IMAGES, type TemplateName } from '../../../scripts/gallery.ts'
import type { Cleanup } from '../../e2e/support/node-process.ts'
import { loadStandIn } from '../../e2e/support/stand-ins.ts'
import { scenario } from '../support/define-scenario.ts'
import type { Browser } from '../support/gallery/browser.ts'
import { liveThroughTemplate, type Visit } from '../support/gallery/life.ts'
import { giteaVisit, wordpressVisit } from '../support/gallery/visits.ts'

/** Above PHP's default limits for a file and for a request. */
const PHOTO_BYTES = 10 * 1_024 ** 2

let started: Promise<TestEngine> | undefined

async function inContainers(cleanup: Cleanup, name: TemplateName, visit: Visit): Promise<string> {
  const engine = await (started ??= startEngine('docker'))
  await Promise.all(TEMPLATE_IMAGES[name].map((image) => loadStandIn(engine, image)))
  return liveThroughTemplate(cleanup, name, visit, `unix://${engine.socketPath}`)
}

const fillIn = async (browser: Browser, page: string, fields: Record<string, string>, action = page) =>
  browser.submit(action, { ...(await browser.fieldsOf(page)), ...fields })

scenario('template-wordpress', 'an upload, and its record in MariaDB', (cleanup) =>
  inContainers(cleanup, 'wordpress', wordpressVisit(PHOTO_BYTES)),
)

scenario('template-gitea', 'a repository, and its owner in PostgreSQL', (cleanup) =>
  inContainers(cleanup, 'gitea', {
    ...giteaVisit('postgres'),
    async inspect(exec) {
      assert.match(await exec('grep', '^SECRET_KEY', '/data/gitea/conf/app.ini'), /= ?[\da-f]{32}/)
    },
  }),
)

scenario('template-miniflux', 'a category', (cleanup) =>
  inContainers(cleanup, 'miniflux', {
    save: (browser, password, title) =>
      browser.send('POST', '/v1/categories', { title }, '--user', `admin:${password}`),
    read: async (browser, password) => [await browser.open('/v1/categories', '--user', `admin:${password}`)],
  }),
)

scenario('template-mediawiki', 'a page that only the admin can write', (cleanup) =>
  inContainers(cleanup, 'mediawiki', {
    async save(browser, password, text) {
      const call = async (fields: Record<string, string>) =>
        JSON.parse(await browser.submit('/api.php', { format: 'json', ...fields }))
      const tokens = async () => (await call({ action: 'query', meta: 'tokens', type: 'login|csrf' })).query.tokens
      const edit = async () => call({ action: 'edit', title: 'Note', text, token: (await tokens()).csrftoken })
      assert.equal((await edit()).error?.code, 'permissiondenied')

      const { query } = await call({ action: 'query', meta: 'userinfo' })
      assert.equal(query.userinfo.name, '127.0.0.1', "an anonymous user is named after the visitor's own address")

      let refusal = ''
      for (let attempt = 0; attempt < 6; attempt++) {
        const { logintoken } = await tokens()
        const { login } = await call({ action: 'login', lgname: 'editor', lgpassword: 'typo', lgtoken: logintoken })
        refusal = login.reason
      }
      assert.match(refusal, /too many recent login attempts/)

      await call({ action: 'login', lgname: 'admin', lgpassword: password, lgtoken: (await tokens()).logintoken })
      assert.equal((await edit()).error, undefined)
      assert.match(await browser.open('/index.php?title=Special:Upload'), /Maximum file size: 100\D{1,6}MB/)
    },
    read: async (browser) => [await browser.open('/index.php?title=Note')],
  }),
)

scenario('template-redmine', 'a changed password and a project', (cleanup) =>
  inContainers(cleanup, 'redmine', {
    async save(browser, password, name) {
      await fillIn(browser, '/login', { username: 'admin', password: 'admin' })
      await fillIn(browser, '/my/password', {
        password: 'admin',
        new_password: password,
        new_password_confirmation: password,
      })
      await fillIn(browser, '/projects/new', { 'project[name]': name, 'project[identifier]': 'notes' }, '/projects')
    },
    async read(browser, password) {
      await fillIn(browser, '/login', { username: 'admin', password })
      return [await browser.open('/projects/notes/settings')]
    },
  }),
)

async function runInAdminer(browser: Browser, password: string, query: string): Promise<string> {
  const account = {
    'auth[driver]': 'pgsql',
    'auth[username]': 'postgres',
    'auth[password]': password,
    'auth[db]': 'app',
  }
  const page = await fillIn(browser, '/', account)
  const link = /href=["']([^"']*&amp;sql=)["']/.exec(page)?.[1] ?? assert.fail(page)
  return fillIn(browser, link.replaceAll('&amp;', '&'), { query })
}

scenario('template-adminer', 'a row', (cleanup) =>
  inContainers(cleanup, 'adminer', {
    secrets: ['db.admin-password'],
    save: (browser, password, text) =>
      runInAdminer(browser, password, `CREATE TABLE notes AS SELECT '${text}' AS text`),
    read: async (browser, password) => [await runInAdminer(browser, password, 'SELECT * FROM notes')],
  }),
)
