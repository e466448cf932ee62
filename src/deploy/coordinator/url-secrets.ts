import { ownValue } from '../../base/json/own-value.ts'
import { type Manifest, programOf } from '../../service/index.ts'
import type { Deployment } from '../contract/deployment.ts'

/**
 * The parts of a URL in which a secret may stand, each with the characters that end it or change its meaning there. A value that is already
 * percent-encoded is fine.
 */
const URL_PARTS = [
  { part: /:\/\/[^\s/?#]*@/g, breaks: /[\s/?#@[\]\\]|%(?![\da-f]{2})/i },
  { part: /(?<=:\/\/\S{1,512}[?&][\w.-]{1,64}=)[^\s&#]+/g, breaks: /[\s&#+]|%(?![\da-f]{2})/i },
]

/**
 * Warns about each secret that would break the URL in one of a service's variables. No message says anything else about a value.
 * @param valueOf returns the value of a secret of the cluster, or undefined to skip it
 */
export function brokenUrlWarnings(
  { service, secrets, env = {} }: Deployment,
  manifest: Manifest | undefined,
  valueOf: (secret: string) => string | undefined,
): string[] {
  const templates = Object.entries({ ...(manifest && programOf(manifest)?.env), ...manifest?.env }).filter(
    ([variable, text]) => !Object.hasOwn(env, variable) && text.includes('{secret:'),
  )
  return templates.flatMap(([variable, text]) =>
    URL_PARTS.flatMap(({ part, breaks }) =>
      [...(text.match(part) ?? []).join(' ').matchAll(/\{secret:([\w.-]+)\}/g)].flatMap(([, name = '']) => {
        const secret = ownValue(secrets, name)
        return secret !== undefined && breaks.test(valueOf(secret) ?? '')
          ? `the secret ${secret} has characters that break the URL in ${variable} of ${service}. To percent-encode it, write {secret:${name}|url}`
          : []
      }),
    ),
  )
}
