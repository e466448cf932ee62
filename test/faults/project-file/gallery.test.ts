/* Takes each application of examples/gallery through its life. The steps that they share are in support/gallery/life.ts. */
import assert from 'node:assert/strict'
import type { Browser } from '../support/gallery/browser.ts'
import { liveThrough } from '../support/gallery/life.ts'
import { EMAIL, giteaVisit, wordpressVisit } from '../support/gallery/visits.ts'
import { scenario } from '../support/scenario.ts'

scenario('gitea', 'a repository whose path the installer has stored', (cleanup) =>
  liveThrough(cleanup, 'gitea', giteaVisit('sqlite3')),
)

scenario('wordpress', 'an upload beside the code, and its record in MariaDB', (cleanup) =>
  liveThrough(cleanup, 'wordpress', wordpressVisit()),
)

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
