/* Takes each built-in template that comes from npm through its life. A node builds it, from a cache of its packages. */
import { scenario } from '../support/define-scenario.ts'
import type { Browser } from '../support/gallery/browser.ts'
import { liveThroughTemplate } from '../support/gallery/life.ts'

const bearer = (token: string): string[] => ['--header', `authorization: Bearer ${token}`]

scenario('template-node-red', 'a flow in the home folder', (cleanup) => {
  const signIn = async (browser: Browser, password: string): Promise<string[]> => {
    const grant = { client_id: 'node-red-admin', grant_type: 'password', scope: '*', username: 'admin', password }
    return bearer(JSON.parse(await browser.submit('/auth/token', grant)).access_token)
  }
  return liveThroughTemplate(cleanup, 'node-red', {
    save: async (browser, password, label) =>
      browser.send('POST', '/flows', [{ id: 'a1', type: 'tab', label }], ...(await signIn(browser, password))),
    read: async (browser, password) => [await browser.open('/flows', ...(await signIn(browser, password)))],
  })
})

scenario('template-verdaccio', 'a user and a package', (cleanup) =>
  liveThroughTemplate(cleanup, 'verdaccio', {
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

scenario('template-tiddlywiki', 'a page in a volume that starts with deployed files', (cleanup) => {
  const path = '/recipes/default/tiddlers/Note'
  return liveThroughTemplate(cleanup, 'tiddlywiki', {
    save: (browser, password, text) =>
      browser.send('PUT', path, { text }, '--user', `admin:${password}`, '--header', 'x-requested-with: TiddlyWiki'),
    read: async (browser, password) => [await browser.open(path, '--user', `admin:${password}`)],
  })
})
