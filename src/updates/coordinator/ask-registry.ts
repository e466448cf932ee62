import { z } from 'zod'
import { codeOf, messageOf } from '../../base/errors.ts'
import { tryParseJson } from '../../base/json/parse-json.ts'
import type { ExternalHosts } from '../../base/net/external-hosts.ts'
import { cutReason } from '../../base/text/cut-text.ts'
import { abortAfter, type Clock, delay } from '../../base/time.ts'
import { type ImageReference, parseImageReference } from '../../builds/registry/image-reference.ts'
import { checkedFacts, type ImageLookup, lookUpImage } from '../../builds/registry/look-up-image.ts'
import type { RegistryContext } from '../../builds/registry/registry-context.ts'
import { LOGIN_SECRET } from '../../builds/registry/registry-login.ts'
import type { ImageSummary, LookupResult } from '../plan/compare-images.ts'
import { summaryOf } from './inventory.ts'

const LOOKUP_MS_MAX = 20_000
/** A credential helper is a program, which a project's secret must not be able to start on the leader. */
const WITHOUT_HELPERS = z.object({ auths: z.unknown() })

export interface RegistryNeeds {
  clock: Clock
  external: Pick<ExternalHosts, 'lookupFor'>
}

export interface RegistryQuestion {
  name: string
  platform: string
  /** The text of a Docker configuration. */
  logins: string | undefined
  mayReachPrivate: boolean
  /** The project's last answer, which saves a pull if the image is the same. */
  earlier: ImageLookup<ImageSummary> | undefined
}

export type RegistryAnswer = LookupResult<ImageSummary> & {
  /** Records that an operator has had the leader contact this private registry, so later checks may too. */
  isPrivate?: boolean
  /** Without them, as after a failure, the next check downloads the image's manifest again. */
  digests?: ImageLookup<ImageSummary>['digests']
}

/** Asks what an image's name means now. It never throws. */
export async function askRegistry(
  needs: RegistryNeeds,
  question: RegistryQuestion,
  stopped: AbortSignal,
): Promise<RegistryAnswer> {
  const { name, platform, logins, mayReachPrivate, earlier } = question
  let isPrivate = mayReachPrivate ? undefined : false
  try {
    const reference = parseImageReference(name)
    const late = (): Error =>
      new Error(`${reference.host} did not respond within ${LOOKUP_MS_MAX / 1_000} s. Try again later`)
    const { RegistryClient } = await import('../../builds/registry/registry-client.ts')

    const lookup = await abortAfter(needs.clock, LOOKUP_MS_MAX, { signal: stopped, late }, async (signal) => {
      signal.throwIfAborted()
      isPrivate ??= await hasPrivateAddress(needs, reference)
      const context = { ...contextOf(needs, logins), external: isPrivate ? undefined : needs.external }
      return lookUpImage(new RegistryClient(context, reference, signal), reference, {
        platform,
        earlier,
        describe: (image) => summaryOf(checkedFacts(name, image, platform)),
      })
    })
    return { ...lookup, isPrivate }
  } catch (error) {
    return { failure: failureText(name, error), isPrivate }
  }
}

async function hasPrivateAddress({ external }: RegistryNeeds, { host }: ImageReference): Promise<boolean> {
  try {
    await external.lookupFor(new URL(`https://${host}`).hostname)
    return false
  } catch (error) {
    if (codeOf(error) === 'P2P_RPC_ACCESS_DENIED') return true
    throw error
  }
}

function failureText(name: string, error: unknown): string {
  if (codeOf(error) === 'P2P_RPC_ACCESS_DENIED')
    return 'Its registry has a private address. The leader checks it once an operator of the whole cluster has run p2p outdated'
  return cutReason(`The leader cannot check it: ${messageOf(error).replace(`Cannot pull ${name}: `, '')}`)
}

function contextOf({ clock }: RegistryNeeds, logins = ''): RegistryContext {
  const config = WITHOUT_HELPERS.safeParse(tryParseJson(logins)).data ?? {}
  return {
    environment: process.env,
    // Projects share an answer, so its advice must name none of them.
    pushVariables: { prefix: 'PROJECT', values: { [LOGIN_SECRET]: JSON.stringify(config) } },
    homeDirectory: '/',
    workingDirectory: '/',
    stderr: { write: () => {} },
    wallMs: () => clock.wallMs(),
    pause: (durationMs, signal) => delay(clock, durationMs, signal),
  }
}
