import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'

/** A visitor of one site over HTTPS, who keeps cookies and follows redirects. */
export class Browser {
  readonly origin: string
  readonly #options: readonly string[]

  /** @param place the gateway's port, the cluster's CA and a new file for the cookies */
  constructor(host: string, place: { port: number; caFile: string; cookieFile: string }) {
    this.origin = `https://${host}`
    this.#options = [
      ...'--silent --show-error --location --fail-with-body --max-time 120 --proto =https --noproxy *'.split(' '),
      ...Object.entries({
        'connect-to': `::127.0.0.1:${place.port}`,
        cacert: place.caFile,
        cookie: place.cookieFile,
        'cookie-jar': place.cookieFile,
      }).flatMap(([name, value]) => [`--${name}`, value]),
    ]
  }

  /** @param args more arguments for curl @returns the body of a successful response */
  async open(path: string, ...args: string[]): Promise<string> {
    const url = new URL(path, this.origin).href
    const { stdout } = await promisify(execFile)('curl', [...this.#options, ...args, url], {
      maxBuffer: 2 ** 26,
    }).catch((error: { stdout: string; stderr: string }) =>
      assert.fail(`${url}: ${error.stderr}${error.stdout.slice(0, 4_000)}`),
    )
    return stdout
  }

  submit(path: string, fields: Record<string, string>): Promise<string> {
    return this.open(path, '--data-raw', String(new URLSearchParams(fields)))
  }

  send(method: string, path: string, body: unknown, ...args: string[]): Promise<string> {
    const json = ['--header', 'content-type: application/json', '--data-raw', JSON.stringify(body)]
    return this.open(path, '--request', method, ...json, ...args)
  }

  /** Returns the values that a page's forms would send unchanged, apart from their check boxes and buttons. */
  async fieldsOf(path: string): Promise<Record<string, string>> {
    const inputs = (await this.open(path)).match(/<input\b(?![^>]*type=["'](checkbox|radio|submit))[^>]*>/g) ?? []
    const attribute = (tag: string, name: string) => new RegExp(`\\s${name}=["']([^"']*)`).exec(tag)?.[1]
    return Object.fromEntries(inputs.map((tag) => [attribute(tag, 'name') ?? '', attribute(tag, 'value') ?? '']))
  }
}
