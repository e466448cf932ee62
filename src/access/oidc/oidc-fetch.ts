import { request } from 'node:https'
import { messageOf, RpcError } from '../../base/errors.ts'

/**
 * Sends a request to an identity provider over TLS, without following redirects.
 * @param call.form POSTed as application/x-www-form-urlencoded; if omitted, the request is a GET
 * @throws {RpcError} P2P_AUTH_OIDC_UNAVAILABLE if there is no response or it is not JSON
 */
export type FetchJson = (
  url: string,
  call?: { form?: string; headers?: Record<string, string> },
) => Promise<{ status: number; body: unknown }>

const TIMEOUT_MS = 10_000
const RESPONSE_BYTES_MAX = 256 * 1_024

/** @param options.ca root certificates (PEM) to trust instead of the system's */
export function createFetchJson(options: { ca?: string | undefined } = {}): FetchJson {
  return async (url, { form, headers } = {}) => {
    try {
      const { status, text } = await exchange(url, form, headers, options.ca)
      return { status, body: JSON.parse(text) as unknown }
    } catch (error) {
      const { host } = new URL(url)
      throw new RpcError(
        'P2P_AUTH_OIDC_UNAVAILABLE',
        `Request to the OpenID Connect provider at ${host} failed: ${messageOf(error)}`,
        { host },
        { cause: error },
      )
    }
  }
}

function exchange(
  url: string,
  form: string | undefined,
  headers: Record<string, string> | undefined,
  ca: string | undefined,
): Promise<{ status: number; text: string }> {
  return new Promise((resolve, reject) => {
    const outgoing = request(
      url,
      {
        method: form === undefined ? 'GET' : 'POST',
        agent: false,
        minVersion: 'TLSv1.2',
        signal: AbortSignal.timeout(TIMEOUT_MS),
        ...(ca !== undefined && { ca }),
        headers: {
          accept: 'application/json',
          ...(form !== undefined && { 'content-type': 'application/x-www-form-urlencoded' }),
          ...headers,
        },
      },
      (incoming) => {
        let text = ''
        incoming.setEncoding('utf8')
        incoming.on('data', (chunk: string) => {
          text += chunk
          if (text.length > RESPONSE_BYTES_MAX) outgoing.destroy(new Error('the response is too large'))
        })
        incoming.on('end', () => resolve({ status: incoming.statusCode ?? 0, text }))
        incoming.on('error', reject)
      },
    )
    outgoing.on('error', reject)
    outgoing.end(form)
  })
}
