import { codeOf } from '../../base/errors.ts'
import type { GatewayRefusal } from './response-page.ts'
import type { BodyFault } from './request-body.ts'

/* Error pages that the gateway sends when a request gets no response from an instance. */

export const NO_SITE: GatewayRefusal = {
  status: 404,
  title: 'Site not found',
  text: 'No site is configured for this address.',
}
const UNAVAILABLE: GatewayRefusal = {
  status: 503,
  title: 'Back in a moment',
  text: 'This site is starting or cannot be reached. Please try again.',
  headers: { 'retry-after': '5' },
}
export const FORBIDDEN: GatewayRefusal = {
  status: 403,
  title: 'Forbidden',
  text: 'This site is not available from your address.',
}
export const PAUSED: GatewayRefusal = {
  status: 503,
  title: 'Under maintenance',
  text: 'This site is down for maintenance and will be back soon.',
  headers: { 'retry-after': '60' },
}
export const BUSY: GatewayRefusal = {
  ...UNAVAILABLE,
  title: 'Too many requests',
  text: 'Please try again in a moment.',
}
export const PASSWORD_REQUIRED: GatewayRefusal = {
  status: 401,
  title: 'Password required',
  text: 'Enter the password to access this site.',
  headers: { 'www-authenticate': 'Basic realm="This site", charset="UTF-8"' },
}
export const HTTPS_REQUIRED: GatewayRefusal = {
  status: 308,
  title: 'HTTPS required',
  text: 'This site accepts its password only over an encrypted connection. Connect with wss://.',
}
const FAILED: GatewayRefusal = {
  status: 502,
  title: 'Something went wrong',
  text: 'This site failed to respond to the request.',
}
const TIMED_OUT: GatewayRefusal = {
  status: 504,
  title: 'Request timed out',
  text: 'This site took too long to respond.',
}
const BODY_REFUSALS: Readonly<Record<BodyFault, GatewayRefusal>> = {
  'too-large': { status: 413, title: 'Upload too large', text: 'The upload exceeds the size limit of this site.' },
  'too-many-fields': { status: 400, title: 'Bad request', text: 'The form has too many fields.' },
  silent: { status: 408, title: 'Upload timed out', text: 'No data was received for a minute.' },
}
const BODY_MESSAGES: Readonly<Record<BodyFault, string>> = {
  'too-large': "the request body exceeds the host's size limit",
  'too-many-fields': 'the form has too many fields',
  silent: 'the client sent nothing for a minute',
}

/** The client's body could not be forwarded completely. */
export class BodyError extends Error {
  readonly fault: BodyFault

  constructor(fault: BodyFault) {
    super(BODY_MESSAGES[fault])
    this.fault = fault
  }
}

/** The instance did not start its response in time. */
export class ResponseTimeout extends Error {
  constructor() {
    super('timed out waiting for the response')
  }
}

/** Returns the error page for a request that failed with this error. */
export function failureOf(error: unknown): GatewayRefusal {
  if (error instanceof BodyError) return BODY_REFUSALS[error.fault]
  if (isTimeout(error)) return TIMED_OUT
  return codeOf(error) === 'P2P_GATEWAY_NO_INSTANCE' ? UNAVAILABLE : FAILED
}

/** Whether the instance timed out, in which case a retry would probably time out too. */
export function isTimeout(error: unknown): boolean {
  return error instanceof ResponseTimeout || (error as { code?: unknown }).code === 'UND_ERR_HEADERS_TIMEOUT'
}
