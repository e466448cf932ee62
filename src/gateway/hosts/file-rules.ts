import { type ClientRules, clientRulesOf, clientRulesText } from '../../base/net/client-rules.ts'
import type { DeployPlan } from '../../deploy/contract/deployment.ts'
import type { HostRoute } from '../../deploy/contract/host-steps.ts'
import type { Host } from '../contract/gateway-admin.ts'
import { formatHost } from '../host-name.ts'
import { accessRulesText } from './lost-rules.ts'

/* Plans the keys `rate-limit` and `deny`. A deploy never changes the rules that a user has set with `p2p hosts set`. */

/** Returns the rules that a step has to store, which are empty if it removes them, or undefined if they stay. */
export function fileRulesChange(current: Host | undefined, { service, fileRules }: HostRoute): ClientRules | undefined {
  if (!fileRules) return current?.fileRules && {}

  const isStored = current?.service === service && clientRulesText(current.fileRules) === clientRulesText(fileRules)
  return isStored ? undefined : fileRules
}

export function describeFileRules(current: Host | undefined, { host, fileRules }: HostRoute): DeployPlan['changes'] {
  const from = clientRulesText(current?.fileRules)
  const to = clientRulesText(fileRules)
  return !fileRules || from === to ? [] : [{ path: `clients of ${host}`, from, to }]
}

/** Warns if the file's rate limit will have no effect. */
export function overrideWarnings(current: Host | undefined, { host, fileRules }: HostRoute): string[] {
  const requested = fileRules?.rateLimit
  if (requested === undefined || current?.rateLimit === undefined || current.rateLimit === requested) return []

  const fix = `To use the file's ${requested}, run: p2p hosts set ${host} --no-rate-limit`
  return [`${host} keeps the rate limit of ${current.rateLimit} that was set by hand. ${fix}`]
}

/** Warns that the rules which a user has set are removed with their host. */
export function removalWarnings(host: Host): string[] {
  const removal = `Removing ${formatHost(host)} also removes`
  const accessRules = accessRulesText(host)
  return [
    ...(accessRules ? [`${removal} its ${accessRules}`] : []),
    ...(clientRulesOf(host) ? [`${removal} the rules that were set by hand (${clientRulesText(host)})`] : []),
  ]
}
