/* Takes each application of examples/gallery through its life. The steps that they share are in support/gallery/life.ts. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { eventually } from '../../e2e/support/node-process.ts'
import type { Browser } from '../support/gallery/browser.ts'
import { liveThrough } from '../support/gallery/life.ts'
import { scenario } from '../support/scenario.ts'

const EMAIL = 'admin@example.com'
const bearer = (token: string): string[] => ['--header', `authorization: Bearer ${token}`]

scenario('node-red', 'a flow in the home folder', (cleanup) => {
  const signIn = async (browser: Browser, password: string): Promise<string[]> => {
    const grant = { client_id: 'node-red-admin', grant_type: 'password', scope: '*', username: 'admin', password }
    return bearer(JSON.parse(await browser.submit('/auth/token', grant)).access_token)
  }
  return liveThrough(cleanup, 'node-red', {
    save: async (browser, password, label) =>
      browser.send('POST', '/flows', [{ id: 'a1', type: 'tab', label }], ...(await signIn(browser, password))),
    read: async (browser, password) => [await browser.open('/flows', ...(await signIn(browser, password)))],
  })
})

scenario('verdaccio', 'a user and a package beside the code', (cleanup) =>
  liveThrough(cleanup, 'verdaccio', {
    install: (browser, password) => browser.send('PUT', '/-/user/org.couchdb.user:admin', { name: 'admin', password }),
    save(browser, password, text) {
      const version = { name: 'note', version: '1.0.0', dist: { tarball: `${browser.origin}/note/-/note-1.0.0.tgz` } }
      const content = { data: btoa(text), length: text.length }
      const body = {
        name: 'note',
        'dist-tags': { latest: '1.0.0' },
        versions: { '1.0.0': version },
        _attachments: { 'note-1.0.0.tgz': content },
      }
      return browser.send('PUT', '/note', body, '--user', `admin:${password}`)
    },
    read: async (browser, password) => [await browser.open('/note/-/note-1.0.0.tgz', '--user', `admin:${password}`)],
  }),
)

scenario('tiddlywiki', 'a page in a volume that starts with deployed files', (cleanup) => {
  const path = '/recipes/default/tiddlers/Note'
  return liveThrough(cleanup, 'tiddlywiki', {
    save: (browser, password, text) =>
      browser.send('PUT', path, { text }, '--user', `admin:${password}`, '--header', 'x-requested-with: TiddlyWiki'),
    read: async (browser, password) => [await browser.open(path, '--user', `admin:${password}`)],
  })
})

scenario('gitea', 'a repository whose path the installer has stored', (cleanup) =>
  liveThrough(cleanup, 'gitea', {
    async install(browser, password) {
      const admin = { admin_name: 'ada', admin_email: EMAIL, admin_passwd: password, admin_confirm_passwd: password }
      await browser.submit('/', { ...(await browser.fieldsOf('/')), db_type: 'sqlite3', ...admin })
      // Gitea replaces its installer's server.
      await eventually(
        () => browser.open('/api/v1/user', '--user', `ada:${password}`).catch(String),
        (body) => body.includes(EMAIL),
      )
    },
    async save(browser, password, text) {
      const user = ['--user', `ada:${password}`]
      await browser.send('POST', '/api/v1/user/repos', { name: 'notes', private: true, auto_init: true }, ...user)
      await browser.send('POST', '/api/v1/repos/ada/notes/contents/note.txt', { content: btoa(text) }, ...user)
    },
    async read(browser, password) {
      await browser.submit('/user/login', { ...(await browser.fieldsOf('/user/login')), user_name: 'ada', password })
      return [await browser.open('/ada/notes/raw/note.txt')]
    },
  }),
)

scenario('wordpress', 'an upload beside the code, and its record in MariaDB', (cleanup) => {
  const signIn = async (browser: Browser, pwd: string): Promise<void> => {
    const fields = { ...(await browser.fieldsOf('/wp-login.php')), log: 'admin', pwd }
    assert.match(await browser.submit('/wp-login.php', { ...fields, redirect_to: '/wp-admin/profile.php' }), /Log Out/)
  }
  return liveThrough(cleanup, 'wordpress', {
    async install(browser, password) {
      const admin = { user_name: 'admin', admin_email: EMAIL, admin_password: password, admin_password2: password }
      assert.match(await browser.submit('/wp-admin/install.php?step=2', { weblog_title: 'Blog', ...admin }), /Success/)
    },
    async save(browser, password, text, directory) {
      await signIn(browser, password)
      const file = join(directory, `${text}.txt`)
      writeFileSync(file, text)
      const { _wpnonce: nonce } = await browser.fieldsOf('/wp-admin/media-new.php')
      const fields = [`_wpnonce=${nonce}`, 'html-upload=Upload', `async-upload=@${file}`]
      await browser.open('/wp-admin/media-new.php', ...fields.flatMap((field) => ['--form', field]))
    },
    async read(browser, password) {
      await signIn(browser, password)
      const [upload] = JSON.parse(await browser.open('/?rest_route=/wp/v2/media'))
      assert.ok(upload.source_url.startsWith(`${browser.origin}/`), upload.source_url)
      return [upload.slug, await browser.open(upload.source_url)]
    },
  })
})

scenario('dokuwiki', 'settings and a page in folders that are not served', (cleanup) => {
  const signIn = (browser: Browser, p: string) => browser.submit('/doku.php', { do: 'login', u: 'admin', p })
  return liveThrough(cleanup, 'dokuwiki', {
    async install(browser, password) {
      const settings = { title: 'Wiki', acl: 'on', policy: '2', license: '0', superuser: 'admin', fullname: 'Ada' }
      const fields = Object.entries({ ...settings, email: EMAIL, password, confirm: password })
      const form = Object.fromEntries(fields.map(([name, value]) => [`d[${name}]`, value]))
      assert.match(await browser.submit('/install.php', { ...form, submit: '' }), /finished successfully/)
    },
    async save(browser, password, wikitext) {
      await signIn(browser, password)
      const fields = await browser.fieldsOf('/doku.php?id=note&do=edit')
      await browser.submit('/doku.php', { ...fields, do: 'save', wikitext })
    },
    async read(browser, password) {
      await assert.rejects(browser.open('/data/pages/note.txt'), /404/)
      await signIn(browser, password)
      return [await browser.open('/doku.php?id=note')]
    },
  })
})

scenario('rails', 'a record in SQLite, with scratch folders and a migration', (cleanup) =>
  liveThrough(cleanup, 'rails', {
    async save(browser, _password, text) {
      await browser.submit('/notes', { ...(await browser.fieldsOf('/notes/new')), 'note[text]': text })
    },
    read: async (browser) => [await browser.open('/notes')],
  }),
)

scenario('radicale', 'a calendar in a volume', (cleanup) =>
  liveThrough(cleanup, 'radicale', {
    async save(browser, password, text) {
      const user = ['--user', `admin:${password}`]
      const event = ['BEGIN:VEVENT', 'UID:1', 'DTSTART:20300101T120000Z', `SUMMARY:${text}`, 'END:VEVENT']
      const calendar = ['BEGIN:VCALENDAR', 'VERSION:2.0', ...event, 'END:VCALENDAR', ''].join('\r\n')
      await browser.open('/admin/meetings/', '--request', 'MKCALENDAR', ...user)
      await browser.open('/admin/meetings/1.ics', '--request', 'PUT', '--data-raw', calendar, ...user)
    },
    read: async (browser, password) => [await browser.open('/admin/meetings/1.ics', '--user', `admin:${password}`)],
  }),
)
