import { hash } from 'node:crypto'
import { ENGINE_LABEL, isOnline, NODE_FEATURES, type NodeFeature } from '../../base/cluster/member.ts'
import { isZstdLayer } from '../../bundles/contract/build.ts'
import { type Build, STRICT_VERSIONS } from '../contract/build.ts'
import type { DeployPlan, DeployRequest } from '../../deploy/contract/deployment.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'
import {
  deploymentOf,
  isEligible,
  outdatedText,
  placedInstances,
  type PlanNode,
  type ServicePlan,
} from '../../deploy/plan/index.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { PlannedStep, Step } from '../../deploy/coordinator/operations/operation.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { ProjectFeature } from '../../deploy/coordinator/projects/project-features.ts'
import type { ProjectStore, StoredBuild } from '../../deploy/coordinator/projects/project-store.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import { withBuilds } from './build-results.ts'
import {
  type BuildVariables,
  buildVariables,
  missingVariableWarnings,
  splitVariables,
  unreadNotes,
} from './build-variables.ts'

interface PlanBuildNeeds {
  state: Pick<DesiredState, 'plan'>
  records: Pick<ProjectStore, 'revisions'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  orchestrator: Pick<StoredOrchestrator, 'prepare'>
  reconciler: Pick<Reconciler, 'planNodes'>
}

/** The memory that a framework's build is assumed to need if `build.memory` is not set. */
const USUAL_BUILD_MB = 1_536

type Assumed = NonNullable<Parameters<StoredOrchestrator['prepare']>[1]>
type BuildStep = PlannedStep & { action: 'build' }
type Refusal = DeployPlan['refusals'][number]

interface BuildTarget {
  /** The service's own request, whose bundle is the source. */
  own: DeployRequest
  build: Build
  assumed: Assumed
}

/** A service's build, with its labels, variables and secrets resolved. */
interface BuildSpec extends BuildVariables {
  service: string
  /** The digest of the bundle with the source code. */
  source: string
  build: Build
  /** The platform of the image, if the source was packed for one. */
  platform: string | undefined
  /** The labels of the nodes that may build. */
  labels: Record<string, string>
  /** The part of `env` that may change the output. */
  read: Record<string, string>
  /** The rest of `env`. The build gets these variables too, but changing them causes no new build. */
  unread: Record<string, string>
  secrets: BuildStep['secrets']
}

/** How a build step uses the work of other builds. */
interface Caching {
  /** Builds with the same value share their caches on a node. */
  cache: string
  /** Identifies what the commands read, without the settings with which their output is packed. */
  inputs: string
  /** The unread variables to build with, which are those of a build with the same inputs if there is one. */
  unread: Readonly<Record<string, string>>
  /** The node that has already built the same inputs. */
  builtOn: string | undefined
}

interface PlannedBuild {
  /** It has `artifact` if an earlier revision has built the same. */
  record: StoredBuild
  step?: BuildStep
  refusals: DeployPlan['refusals']
  notes: string[]
  warnings: string[]
}

/** Adds the builds to the deploys of projects. */
export function projectBuilds(needs: PlanBuildNeeds): ProjectFeature {
  return {
    plan(request) {
      const builds: PlannedBuild[] = []
      return {
        async prepare({ build }, own, assumed) {
          if (!build) return {}
          const planned = await planBuild(needs, request, { own, build, assumed }, builds)
          const { record, step, refusals, notes } = planned
          builds.push(planned)
          return { artifact: record.artifact, isPending: step !== undefined, refusals, notes }
        },
        revise(preview) {
          const { step, warnings = [] } = builds.find(({ record }) => record.service === preview.service) ?? {}
          if (step && !step.build.image) step.runsOn = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))
          return { ...preview, warnings: [...preview.warnings, ...warnings] }
        },
        finish() {
          const steps = builds.flatMap(({ step }) => step ?? [])
          return {
            // A node reuses its previous build, so services with the same variables come together.
            first: [...Map.groupBy(steps, ({ cache, env }) => JSON.stringify([cache, env])).values()].flat(),
            inputs: steps.map(({ source }) => source),
            ...(builds.length > 0 && { revision: { builds: builds.map(({ record }) => record) } }),
          }
        },
      }
    },
    withResults: (operation, revision) => withBuilds(needs.state, operation, revision),
  }
}

/**
 * Plans the build of one service. It reuses the bundle of an earlier revision if that was built from the same source
 * and settings, and otherwise adds a build step.
 * @param siblings the builds that this deploy has already planned for other services
 */
async function planBuild(
  needs: PlanBuildNeeds,
  request: ProjectRequest,
  target: BuildTarget,
  siblings: readonly PlannedBuild[],
): Promise<PlannedBuild> {
  const spec = resolveBuild(needs, target)
  const { service, source, build } = spec
  const record = { service, key: buildKey(spec, source), source, settings: build }
  const stored = storedBuilds(needs, request.project)
  const reusable = findReusableBundle(needs, spec, stored)

  const warnings = missingVariableWarnings(target.own, build, spec)
  const refusals = checkBuildKind(spec)
  if (spec.secrets.length > 0) refusals.push(...(await checkSecretAccess(needs, target)))

  if (reusable && !request.force) {
    const { artifact, inputs, nodeId, unread = spec.unread } = reusable
    return {
      record: { ...record, artifact, inputs, nodeId, unread, state: 'reused' },
      refusals,
      warnings,
      notes: unreadNotes(unread, spec.unread),
    }
  }

  const problem = builderProblem(needs.reconciler.planNodes(), spec.labels, build)
  if (problem !== undefined) refusals.push({ code: 'P2P_DEPLOY_REFUSED', message: problem, key: 'build' })

  const otherBuilds = [...stored, ...siblings.map((sibling) => sibling.record)]
  const caching = planCaching(needs, request, spec, otherBuilds)
  const { inputs, unread, builtOn } = caching
  return {
    record: { ...record, inputs, unread, state: 'waiting' },
    step: createStep(request, spec, caching, target.assumed),
    refusals,
    warnings,
    notes: [...workNotes(build, builtOn), ...unreadNotes(unread, spec.unread)],
  }
}

function resolveBuild({ artifacts }: PlanBuildNeeds, { own, build, assumed }: BuildTarget): BuildSpec {
  const { service, artifact: source = '' } = own
  const bundle = artifacts.get(source)

  const platform = bundle?.image?.platform
  const labels: Record<string, string> = { ...(build.labels ?? own.placement?.labels) }
  if (platform) labels[ENGINE_LABEL] = platform

  const isDatabase = (name: string): boolean =>
    assumed.plans.some((plan) => plan.service === name && deploymentOf(plan).database !== undefined)
  const { env, withheld } = buildVariables(own, bundle?.manifest ?? {}, build, isDatabase)
  const { read, unread } = splitVariables(env, build)

  const secrets = Object.entries(build.secrets ?? {}).map(([variable, name]) => ({
    variable,
    name,
    version: assumed.secretVersion(name) ?? 0,
  }))

  return { service, source, build, platform, labels, env, withheld, read, unread, secrets }
}

/** Hashes everything that decides a build's output. Revisions store the result, so its form must not change. */
function buildKey(spec: BuildSpec, filesId: string, variables: object = relevantVariables(spec)): string {
  const { commands, folder, image } = spec.build
  const parts: unknown[] = [filesId, commands, folder, variables, spec.secrets, spec.labels]
  if (image) parts.push(image)
  return idOf(parts)
}

function relevantVariables({ build, read, env }: BuildSpec): object {
  return build.reads ? [read, build.reads] : env
}

/** Returns the project's builds whose bundles still exist, newest first. */
function storedBuilds({ records, artifacts }: PlanBuildNeeds, project: string): StoredBuild[] {
  return records
    .revisions(project)
    .toSorted((a, b) => b.number - a.number)
    .flatMap(({ builds = [] }) => builds)
    .filter((each) => artifacts.get(each.artifact ?? ''))
}

/** Finds a build with the same key whose bundle every online node can read. */
function findReusableBundle(
  { artifacts, reconciler }: PlanBuildNeeds,
  spec: BuildSpec,
  stored: readonly StoredBuild[],
): StoredBuild | undefined {
  // A client before 3.13 sends no `reads`, so the key of its build covers all variables.
  const keys = [buildKey(spec, spec.source), buildKey(spec, spec.source, spec.env)]

  return stored.find(({ key, artifact = '' }) => {
    if (!keys.includes(key)) return false

    // A node of an earlier release may have joined since.
    const usesZstd = artifacts.get(artifact)?.output?.layers.some(isZstdLayer)
    return !usesZstd || allReadZstd(reconciler.planNodes().filter(isOnline))
  })
}

/** The source of an image has a platform and no commands. The source of a program has commands and no platform. */
function checkBuildKind({ build, platform }: BuildSpec): Refusal[] {
  const hasPlatform = platform !== undefined
  const hasCommands = build.commands.length > 0
  const isValid = build.image ? hasPlatform && !hasCommands : hasCommands && !hasPlatform
  if (isValid) return []

  const message = 'a program is built with commands, and an image without: correct "build"'
  return [{ code: 'P2P_DEPLOY_INVALID', message, key: 'build' }]
}

/** A build may read exactly those secrets that the service itself could be given. */
async function checkSecretAccess(
  { orchestrator }: PlanBuildNeeds,
  { own, build, assumed }: BuildTarget,
): Promise<Refusal[]> {
  const { secrets = {} } = build
  const { preview } = await orchestrator.prepare({ ...own, secrets }, assumed)
  const denied = preview.refusals.filter(
    ({ code, key }) => key === 'secrets' || /_(ACCESS_DENIED|SECRET_UNKNOWN)$/.test(code),
  )
  return denied.map((refusal) => ({ ...refusal, key: 'build' }))
}

/** Looks for another build that runs the same commands on the same files, so that a node can reuse its output. */
function planCaching(
  needs: PlanBuildNeeds,
  request: ProjectRequest,
  spec: BuildSpec,
  otherBuilds: readonly StoredBuild[],
): Caching {
  const cache = cacheIdOf(needs, request, spec)
  const filesId = needs.artifacts.get(spec.source)?.contentsId ?? spec.source
  const inputs = idOf([cache, buildKey(spec, filesId)])
  const equivalent = request.force ? undefined : otherBuilds.find((other) => other.inputs === inputs)

  // With the same variables as before, the node finds every command in its cache.
  const unread = equivalent?.unread ?? spec.unread
  return { cache, inputs, unread, builtOn: equivalent?.nodeId }
}

function cacheIdOf(needs: PlanBuildNeeds, { project, rights }: ProjectRequest, spec: BuildSpec): string {
  const { secrets = {}, folder } = spec.build
  // A build can leave anything in its caches, and read what others have left there.
  const isLimitedToServices = typeof rights === 'object' && rights.project === undefined
  const owner = isLimitedToServices ? spec.service : ''
  return idOf([project, owner, Object.values(secrets).sort(), recipeOf(needs, spec), folder])
}

/** Identifies how a service is built, whatever its files contain. Only builds with the same recipe share caches. */
function recipeOf({ artifacts }: PlanBuildNeeds, { service, source, build }: BuildSpec): string | string[] | undefined {
  if (!build.image) return build.commands.map(({ line }) => line)

  // A server and its worker have the same generated Dockerfile.
  if (build.variables) return artifacts.get(source)?.baseLayers?.map(({ diffId }) => diffId)
  return service
}

function createStep(request: ProjectRequest, spec: BuildSpec, caching: Caching, assumed: Assumed): BuildStep {
  const { service, source, build, labels, withheld, secrets } = spec
  const { image } = build
  const env = { ...spec.read, ...caching.unread }

  // An app that already runs on another version than it asks for must stay deployable. An app with its own PATH
  // chooses its runtime.
  const isDeployed = assumed.plans.some((plan) => plan.service === service)
  const needsStrictVersions = !image && !request.preview && !('PATH' in env) && !isDeployed
  if (needsStrictVersions) env[STRICT_VERSIONS] = '1'

  const step: BuildStep = {
    action: 'build',
    title: `Build ${service}`,
    built: service,
    source,
    build,
    labels,
    env,
    withheld,
    builtOn: caching.builtOn,
    cache: caching.cache,
    secrets,
  }
  // A Dockerfile receives the variables as build arguments.
  if (image) step.build = { ...build, image: { ...image, args: { ...env, ...image.args } } }
  if (request.force) step.isFresh = true
  return step
}

/** Tells the user what the build step will do. */
function workNotes({ image, commands }: Build, builtOn: string | undefined): string[] {
  if (builtOn !== undefined) return [`Only settings have changed, so ${builtOn} reuses its build if it still has it`]
  if (image) return ['A node will build the image']
  return commands.map(({ line, folder }) => `A node will run${folder && ` in ${folder}`}: ${line}`)
}

function idOf(value: unknown): string {
  return hash('sha256', JSON.stringify(value))
}

type BuildKind = Pick<Build, 'image' | 'secrets'>

function featureOf({ image, secrets = {} }: BuildKind): NodeFeature {
  return !image ? 'builds' : Object.keys(secrets).length > 0 ? 'buildKit' : 'imageBuilds'
}

function labelled(nodes: readonly PlanNode[], labels: Record<string, string>): PlanNode[] {
  return nodes.filter((node) => isOnline(node) && isEligible(node, { placement: { labels } }))
}

/** Explains why no node can build. Every coordinator must know builds, because it may have to take over. */
export function builderProblem(
  nodes: readonly PlanNode[],
  labels: Record<string, string>,
  build: BuildKind = {},
): string | undefined {
  const requires = [featureOf(build)]
  const outdated = (some: readonly PlanNode[]): string[] =>
    some.flatMap((node) => outdatedText(node, { requires }) ?? [])
  const matching = labelled(nodes, labels)
  const texts = outdated(nodes.filter(({ role, status }) => role === 'coordinator' && status === 'alive'))
  if (outdated(matching).length === matching.length) texts.push(...outdated(matching))
  if (texts.length > 0) return `${[...new Set(texts)].join('; ')}: run p2p upgrade`
  if (matching.length > 0) return undefined
  const wanted = Object.entries(labels).map((pair) => pair.join('='))
  return `no node is available for ${NODE_FEATURES[featureOf(build)]}${wanted.length > 0 ? ` with the labels ${wanted.join(', ')}: correct "build.label" or "label"` : ': see p2p nodes'}`
}

/**
 * Prefers the node with the fewest builds, then one that has built the same, then one that will run the service and has memory to spare. After
 * that come a node without data, a worker, and otherwise always the same one, which has the caches.
 * @param busy the node of each build that this one would have to wait for
 */
export function chooseBuilder(
  nodes: readonly PlanNode[],
  plans: readonly ServicePlan[],
  {
    labels,
    cache,
    build = {},
    builtOn,
    runsOn = [],
  }: Pick<Step<'build'>, 'labels' | 'cache' | 'builtOn' | 'runsOn'> & { build?: BuildKind & Pick<Build, 'memoryMb'> },
  busy: readonly (string | undefined)[] = [],
): string | undefined {
  const withData = new Set(plans.flatMap(({ data = [] }) => data.map(({ nodeId }) => nodeId)))
  // A database uses more memory than it reserves, for its cache.
  const isRunner = (node: PlanNode): boolean =>
    runsOn.includes(node.nodeId) &&
    unreservedMb(node, plans) >= (build.memoryMb ?? USUAL_BUILD_MB) * (withData.has(node.nodeId) ? 2 : 1)
  const rank = (node: PlanNode): string =>
    [node.nodeId !== builtOn, !isRunner(node), withData.has(node.nodeId), node.role === 'coordinator']
      .map(Number)
      .join('') + idOf([cache, node.nodeId])
  const queueOf = ({ nodeId }: PlanNode): number => busy.filter((each) => each === nodeId).length
  // An earlier release refuses many Dockerfiles.
  const ageOf = (node: PlanNode): number =>
    Number(Boolean(build.image && outdatedText(node, { requires: ['buildKit'] })))
  const able = labelled(nodes, labels).filter((node) => !outdatedText(node, { requires: [featureOf(build)] }))
  const alive = able.filter(({ status }) => status === 'alive')
  // A suspected node is usually only busy, so it builds if no other node can.
  return (alive.length > 0 ? alive : able).sort(
    (a, b) => ageOf(a) - ageOf(b) || queueOf(a) - queueOf(b) || (rank(a) < rank(b) ? -1 : 1),
  )[0]?.nodeId
}

/** An offline node whose release is unknown counts as an earlier one. */
export function allReadZstd(nodes: readonly PlanNode[]): boolean {
  return nodes.every(({ features }) => features?.includes('zstdLayers'))
}

function unreservedMb({ nodeId, capacity }: PlanNode, plans: readonly ServicePlan[]): number {
  const reservedMb = (plan: ServicePlan): number =>
    placedInstances([plan])
      .filter((each) => each.nodeId === nodeId)
      .reduce((sum, { instances }) => sum + instances * deploymentOf(plan).reserve.memoryMb, 0)
  return plans.reduce((left, plan) => left - reservedMb(plan), capacity.memoryBytes / 2 ** 20)
}
