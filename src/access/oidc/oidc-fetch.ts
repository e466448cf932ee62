import { messageOf, RpcError } from '../../base/errors.ts'
import { httpRequest } from '../../platform/http-request.ts'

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
      if (new URL(url).protocol !== 'https:') throw new Error('the URL must start with https://')
      const { status, text, isCut } = await httpRequest(url, {
        method: form === undefined ? 'GET' : 'POST',
        headers: {
          accept: 'application/json',
          ...(form !== undefined && { 'content-type': 'application/x-www-form-urlencoded' }),
          ...headers,
        },
        body: form,
        bytesMax: RESPONSE_BYTES_MAX,
        timeoutMs: TIMEOUT_MS,
        connect: { minVersion: 'TLSv1.2', ca: options.ca },
      })

      if (isCut) throw new Error('the response is too large')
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
