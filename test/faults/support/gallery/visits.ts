/* The applications that run both as a program of the gallery and from a template. */
import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { eventually } from '../../../e2e/support/node-process.ts'
import type { Browser } from './browser.ts'
import type { Visit } from './life.ts'

export const EMAIL = 'admin@example.com'

export const giteaVisit = (database: 'sqlite3' | 'postgres'): Visit => ({
  async install(browser, password) {
    const admin = { admin_name: 'ada', admin_email: EMAIL, admin_passwd: password, admin_confirm_passwd: password }
    await browser.submit('/', { ...(await browser.fieldsOf('/')), db_type: database, ...admin })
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
})

const signIn = async (browser: Browser, pwd: string): Promise<void> => {
  const fields = { ...(await browser.fieldsOf('/wp-login.php')), log: 'admin', pwd }
  assert.match(await browser.submit('/wp-login.php', { ...fields, redirect_to: '/wp-admin/profile.php' }), /Log Out/)
}

/** @param uploadBytes the minimum size of the file that it uploads */
export const wordpressVisit = (uploadBytes = 0): Visit => ({
  async install(browser, password) {
    const admin = { user_name: 'admin', admin_email: EMAIL, admin_password: password, admin_password2: password }
    assert.match(await browser.submit('/wp-admin/install.php?step=2', { weblog_title: 'Blog', ...admin }), /Success/)
  },
  async save(browser, password, text, directory) {
    await signIn(browser, password)
    const file = join(directory, `${text}.txt`)
    writeFileSync(file, text.padEnd(uploadBytes, '\n'))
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
