import { didYouMean } from '../../base/text/did-you-mean.ts'
import { isMethodsTarget, METHODS_PORT, parseUse, USES_MAX } from '../../base/services/uses.ts'
import { isWholeSite, type Manifest, programOf } from '../../service/index.ts'
import type { Deployment, DeployRequest } from '../contract/deployment.ts'
import { isFromFile, settingTextOf } from '../contract/setting-text.ts'
import { deploymentOf, type ServicePlan } from '../plan/index.ts'
import { BUCKET_PORT } from '../../base/services/buckets.ts'

/** The cluster in which a deployment's `uses` are checked. */
export interface UseContext {
  plans: readonly ServicePlan[]
  manifestOf: (deployment: Deployment) => Manifest | undefined
  /** Whether its bundle is source, whose manifest describes a program whatever the build will make of it. */
  isUnbuilt?: (deployment: Deployment) => boolean
}

/** Returns the reasons to reject a deployment's `uses` entries. */
export function useRefusals(deployment: Deployment, context: UseContext): string[] {
  const uses = Object.entries(deployment.uses ?? {})
  const manifest = context.manifestOf(deployment)
  const refusals = uses.flatMap(([name, target]) => {
    // A service that uses itself is reported as a cycle.
    const problem = parseUse(target).service === deployment.service ? undefined : targetProblem(target, context)
    return problem === undefined ? [] : `uses.${name}: ${problem}`
  })
  if (uses.length > USES_MAX) refusals.push(`it has ${uses.length} uses; the limit is ${USES_MAX}`)
  if (uses.length > 0 && manifest && !manifest.permissions?.net) {
    refusals.push(
      `uses requires network access: ${isFromFile({ deployment, manifest }) ? 'set "grant: net"' : 'add "permissions": { "net": true } to manifest.json and deploy with --grant net'}`,
    )
  }
  for (const [match, written] of placeholdersIn(deployment, manifest)) {
    const name = written.replace(/\.(host|port)$/, '')
    if (Object.hasOwn(deployment.uses ?? {}, name)) continue
    const fix = name.includes('.')
      ? 'expected {uses:NAME}, {uses:NAME.host} or {uses:NAME.port}'
      : isFromFile({ deployment, manifest })
        ? `declare it with "uses: { ${name}: SERVICE:PORT }"`
        : `declare it with --uses ${name}=SERVICE:PORT, or under "uses" in manifest.json or p2p.yaml`
    refusals.push(`placeholder ${match} has no value: ${fix}`)
  }
  return [...refusals, ...methodsRefusals(deployment, manifest)]
}

/** The address of a service's methods has a secret in its path. */
function methodsRefusals({ uses = {}, release }: Deployment, manifest: Manifest = {}): string[] {
  const commands = JSON.stringify([programOf(manifest)?.args, release?.command])
  return Object.entries(uses).flatMap(([name, target]) =>
    isMethodsTarget(target) && commands.includes(`{uses:${name}}`)
      ? `{uses:${name}} contains a secret, and every user of the machine can read a command. Put it in a variable`
      : [],
  )
}

/** Source that opens no port may become a service. Its rollout checks that again after the build. */
function mayHaveMethods(manifest: Manifest, isUnbuilt = false): boolean {
  const opensPort = Object.keys(manifest.ports ?? {}).length > 0
  if (isUnbuilt && !manifest.container && !opensPort) return true
  return programOf(manifest) === undefined && !isWholeSite(manifest)
}

/** Lists the other services' `uses` entries that this deployment would break. */
export function brokenUses(deployment: Deployment, { plans, manifestOf, isUnbuilt }: UseContext): string[] {
  const manifest = manifestOf(deployment)
  return plans.flatMap((plan) =>
    [...new Set(Object.values(deploymentOf(plan).uses ?? {}))].flatMap((target) => {
      const { service, port } = parseUse(target)
      if (service !== deployment.service || plan.service === service || !manifest) return []
      if (deployment.job)
        return `${plan.service} uses ${target}, but this deployment makes ${service} a job, and "uses" requires a long-running service. Change ${plan.service} first`
      if (port === METHODS_PORT)
        return mayHaveMethods(manifest, isUnbuilt?.(deployment))
          ? []
          : `${plan.service} calls the methods of ${service}, but this version is not written with the SDK. Change ${plan.service} first`
      if (deployment.bucket ? port === BUCKET_PORT : Object.hasOwn(manifest.ports ?? {}, port)) return []
      return `${plan.service} uses ${target}, but this version has no port named ${port}. Keep the port, or change ${plan.service} first`
    }),
  )
}

/** Warns if a `uses` target is stopped, is shared by a service deployed with `--name` and its original, or has an address that the service never receives. */
export function useWarnings(
  deployment: Deployment,
  request: DeployRequest,
  { plans, manifestOf }: UseContext,
): string[] {
  const manifest = manifestOf(deployment)
  const mentioned = new Set([...placeholdersIn(deployment, manifest).values()].map((name) => name.split('.')[0]))
  // A secret or a configuration value may contain the placeholder.
  const isUnknown = Object.keys({ ...deployment.secrets, ...manifest?.config, ...deployment.config }).length > 0
  const current = (name: string | undefined): Deployment | undefined =>
    plans.filter(({ service }) => service === name).map((plan) => deploymentOf(plan))[0]
  return Object.entries(deployment.uses ?? {}).flatMap(([name, target]) => {
    const { service } = parseUse(target)
    const original = manifest?.renamedFrom
    const isShared = !deployment.usesOverrides?.[name] && current(original)?.uses?.[name] === target
    return [
      ...(request.uses?.[name] === null ? [`uses.${name} stays ${target}, because manifest.json sets it`] : []),
      ...(mentioned.has(name) || isUnknown
        ? []
        : [
            `uses.${name} has no effect, because nothing contains {uses:${name}}. Pass the address with ${isFromFile({ deployment, manifest }) ? `env: { NAME: "{uses:${name}}" }` : `--env 'NAME={uses:${name}}'`}`,
          ]),
      ...(current(service)?.isStopped
        ? [`uses.${name}: ${service} is stopped. Start it with p2p start ${service}`]
        : []),
      ...(isShared
        ? [
            `uses.${name}: ${target} is shared with ${original}. To use a different service, deploy with ${settingTextOf({ deployment, manifest })('uses', [name, 'SERVICE:PORT'])}`,
          ]
        : []),
    ]
  })
}

function targetProblem(target: string, { plans, manifestOf, isUnbuilt }: UseContext): string | undefined {
  const { service, port } = parseUse(target)
  const plan = plans.find((each) => each.service === service)
  if (!plan) {
    const near = didYouMean(
      service,
      plans.map((each) => each.service),
    )
    return `service ${service} is not deployed. ${near === undefined ? 'Deploy it first' : `Did you mean ${near}?`}`
  }
  const deployment = deploymentOf(plan)
  if (deployment.job) return `${service} is a job, which does not run all the time. Use a long-running service`
  if (deployment.bucket && port !== BUCKET_PORT)
    return `the other ports of a bucket are private. Use ${service}:${BUCKET_PORT}`
  const manifest = manifestOf(deployment)
  const ports = Object.keys(manifest?.ports ?? {})
  if (port === METHODS_PORT) {
    if (!manifest || mayHaveMethods(manifest, isUnbuilt?.(deployment))) return undefined

    return `${service} has no methods, because it is not written with the SDK. For its site, use "https://{host:KEY}", and for one of its ports, "uses"`
  }
  if (manifest && !ports.includes(port)) {
    const fix = ports.length > 0 ? `Its ports are named: ${ports.join(', ')}` : 'Add it to "ports" in its manifest'
    return `${service} has no port named ${port}. ${fix}`
  }
  return undefined
}

/** Returns each `{uses:…}` placeholder with the text after its colon. */
function placeholdersIn({ env, release }: Deployment, manifest: Manifest = {}): Map<string, string> {
  const program = programOf(manifest)
  const variables = { ...program?.env, ...manifest.env, ...env }
  const text = JSON.stringify([program?.args, program?.files, variables, release?.command])
  return new Map([...text.matchAll(/\{uses:([\w.-]+)\}/g)].map(([match, name = '']) => [match, name]))
}
