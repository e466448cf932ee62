/* How a visitor uses each app of the journeys. */
import assert from 'node:assert/strict'
import { randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { chromium, type Page } from 'playwright-core'
import type { JourneyName } from '../../../../scripts/gallery.ts'
import { BROWSER_FLAGS, chromiumPath } from '../../../e2e/support/browser.ts'
import { useMirrorInWrapper } from '../../../e2e/support/package-mirror.ts'
import type { Browser } from './browser.ts'
import { runScript } from './from-source.ts'
import { GATEWAY_PORT } from './platform.ts'

export const PROJECT = 'files'
export const SERVICE = `${PROJECT}-web`
/** The push puts it on the home page. */
export const NEW_TITLE = 'Changed by a push'

interface Site {
  /** A folder for the files to upload. */
  cwd: string
  run: (...args: string[]) => Promise<string>
  /** Returns a visitor without cookies. */
  newBrowser: () => Browser
}

interface Journey {
  /** The file with the home page's title, and that title. */
  title: [file: string, text: string]
  /** Changes the app before its first commit. */
  prepare?(folder: string): unknown
  /** Signs up and uploads a file. @returns a function that checks the new title, signs in again and reads the file */
  use(site: Site): Promise<() => Promise<void>>
}

const ACCOUNT = { username: 'ada', password: randomUUID() }
const EMAIL = 'ada@example.com'
const TITLE = 'Shared files'
const NOTE = randomUUID()
/** A PNG with one pixel. */
const PHOTO = Buffer.from(
  'iVBORw0KGgoAAAANSUhEUgAAAAEAAAABCAIAAACQd1PeAAAADElEQVR4nGP4z8AAAAMBAQDJ/pLvAAAAAElFTkSuQmCC',
  'base64',
)

function fileWith({ cwd }: Site, name: string, content: string | Buffer): string {
  writeFileSync(join(cwd, name), content)
  return join(cwd, name)
}

/** Checks that the home page has the new title, and that its style sheets load. */
async function checkHome(browser: Browser): Promise<void> {
  const page = await browser.open('/')
  assert.ok(page.includes(NEW_TITLE), page)

  for (const [, url = ''] of page.matchAll(/href="([^"]+\.css)"/g)) await browser.open(url)
}

/** Posts a page's form with its CSRF token. As in curl, the value `@PATH` stands for a file. */
async function post(browser: Browser, page: string, action: string, values: Record<string, string>): Promise<string> {
  const tokens = Object.entries(await browser.fieldsOf(page)).filter(([name]) => name.includes('csrf'))
  const option = 'file' in values ? '--form' : '--data-urlencode'
  const fields = [...tokens, ...Object.entries(values)].flatMap(([name, value]) => [option, `${name}=${value}`])
  return browser.open(action, '--header', `origin: ${browser.origin}`, '--referer', browser.origin + page, ...fields)
}

/** Uses one of the apps that have all their forms on the home page. */
const useForms: Journey['use'] = async (site) => {
  const first = site.newBrowser()
  await post(first, '/', '/register', ACCOUNT)
  await post(first, '/', '/login', ACCOUNT)
  await post(first, '/', '/files', { file: `@${fileWith(site, 'note.txt', NOTE)}` })

  return async () => {
    const browser = site.newBrowser()
    await checkHome(browser)
    await post(browser, '/', '/login', ACCOUNT)
    assert.equal(await browser.open('/files/note.txt'), NOTE)
  }
}

/** Covers an app factory, with SQLite in its instance folder and uploads in its package. */
const flask: Journey = {
  title: ['files/views.py', TITLE],
  use: useForms,
}

/** Covers Flyway, Spring Security, and a folder of uploads that a property names. */
const springBoot: Journey = {
  title: ['src/main/java/com/example/FilesController.java', TITLE],
  use: useForms,
}

/** Covers the generator's wrapper and .dockerignore, and a schema that development drops. */
const quarkus: Journey = {
  title: ['src/main/java/org/acme/FilesResource.java', TITLE],
  prepare: useMirrorInWrapper,
  use: useForms,
}

/** Covers generated code that git ignores, a fixed port and a session key. */
const templ: Journey = {
  title: ['main.go', TITLE],
  use: useForms,
}

/** Covers uv's lock file, Pydantic's settings and a redirect to HTTPS. */
const fastapi: Journey = {
  title: ['app/main.py', TITLE],
  prepare: (folder) => runScript(folder, 'uv lock --no-cache'),
  async use(site) {
    const browser = site.newBrowser()
    const signIn = async (): Promise<string[]> => {
      const { access_token: token } = JSON.parse(await browser.submit('/token', ACCOUNT))
      return ['--oauth2-bearer', token]
    }

    // FastAPI redirects to the path with a final slash.
    await browser.submit('/users', ACCOUNT)
    await browser.open('/files/', ...(await signIn()), '--form', `file=@${fileWith(site, 'note.txt', NOTE)}`)

    return async () => {
      await checkHome(browser)
      assert.equal(await browser.open('/files/note.txt', ...(await signIn())), NOTE)
    }
  },
}

/** Covers a program that needs arguments to serve, and keeps its data beside itself. */
const pocketbase: Journey = {
  title: ['main.go', TITLE],
  async use(site) {
    const browser = site.newBrowser()
    const users = '/api/collections/users'
    const { password } = ACCOUNT
    const fields = { email: EMAIL, password, passwordConfirm: password, avatar: `@${fileWith(site, 'ada.png', PHOTO)}` }
    await browser.open(`${users}/records`, ...Object.entries(fields).flatMap((field) => ['--form', field.join('=')]))

    return async () => {
      await checkHome(browser)
      const { record } = JSON.parse(
        await browser.send('POST', `${users}/auth-with-password`, { identity: EMAIL, password }),
      )
      assert.equal(await browser.open(`/api/files/users/${record.id}/${record.avatar}`), PHOTO.toString())
    }
  },
}

/** Covers the settings of a new site, SQLite beside the code and images under /media. */
const wagtail: Journey = {
  title: ['home/templates/home/welcome_page.html', 'Welcome to your new Wagtail site!'],
  async use(site) {
    const signIn = async (): Promise<Browser> => {
      const browser = site.newBrowser()
      await post(browser, '/admin/login/', '/admin/login/', ACCOUNT)
      return browser
    }

    const signUp = `python manage.py createsuperuser --noinput --username ${ACCOUNT.username} --email ${EMAIL}`
    await site.run('exec', SERVICE, '--', 'sh', '-c', `DJANGO_SUPERUSER_PASSWORD=${ACCOUNT.password} ${signUp}`)
    const form = '/admin/images/add/'
    await post(await signIn(), form, form, { title: 'Ada', file: `@${fileWith(site, 'ada.png', PHOTO)}` })

    return async () => {
      const browser = await signIn()
      await checkHome(browser)

      const thumbnail = /src="(\/media\/[^"]+)"/.exec(await browser.open('/admin/images/'))?.[1]
      assert.ok(thumbnail, 'the image is listed')
      assert.match(await browser.open(thumbnail), /^.PNG/)
      assert.equal(await browser.open('/media/original_images/ada.png'), PHOTO.toString())
    }
  },
}

/** Streamlit's pages arrive over a WebSocket, so they need a real browser. @param button submits the account's form */
async function inStreamlit(site: Site, button: string, use: (page: Page) => Promise<void>): Promise<void> {
  const args = [...BROWSER_FLAGS, `--host-resolver-rules=MAP * 127.0.0.1:${GATEWAY_PORT}`]
  await using browser = await chromium.launch({ executablePath: chromiumPath(), args })
  const page = await browser.newPage({ ignoreHTTPSErrors: true })
  page.setDefaultTimeout(120_000)

  await page.goto(site.newBrowser().origin)
  await page.getByLabel('Username').fill(ACCOUNT.username)
  await page.getByLabel('Password', { exact: true }).fill(ACCOUNT.password)
  await page.getByRole('button', { name: button }).click()

  await use(page)
  await page.getByText(NOTE).waitFor()
}

/** Covers a WebSocket, and a script that opens its own database. */
const streamlit: Journey = {
  title: ['streamlit_app.py', TITLE],
  async use(site) {
    const file = fileWith(site, 'note.txt', NOTE)
    await inStreamlit(site, 'Sign up', (page) => page.locator('input[type=file]').setInputFiles(file))

    return () => inStreamlit(site, 'Sign in', (page) => page.getByRole('heading', { name: NEW_TITLE }).waitFor())
  },
}

export const JOURNEY_STEPS: Record<JourneyName, Journey> = {
  flask,
  'spring-boot': springBoot,
  quarkus,
  templ,
  fastapi,
  pocketbase,
  wagtail,
  streamlit,
}
