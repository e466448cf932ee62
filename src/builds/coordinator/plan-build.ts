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
import { buildVariables, splitVariables, unreadNotes } from './build-variables.ts'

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

interface PlannedBuild {
  /** It has `artifact` if an earlier revision has built the same. */
  record: StoredBuild
  step?: PlannedStep & { action: 'build' }
  refusals: DeployPlan['refusals']
  notes: string[]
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
          const step = builds.find(({ record }) => record.service === preview.service)?.step
          if (step && !step.build.image) step.runsOn = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? nodeId : []))
          return preview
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

/** Plans the build of one service. @param own its request, whose bundle is the source */
async function planBuild(
  { records, artifacts, orchestrator, reconciler }: PlanBuildNeeds,
  { project, rights, force, preview: ofPreview }: ProjectRequest,
  { own, build, assumed }: { own: DeployRequest; build: Build; assumed: Assumed },
  siblings: readonly PlannedBuild[],
): Promise<PlannedBuild> {
  const { service, artifact: source = '' } = own
  const { commands, folder, image, secrets = {} } = build
  const { platform } = artifacts.get(source)?.image ?? {}
  const labels = { ...(build.labels ?? own.placement?.labels), ...(platform && { [ENGINE_LABEL]: platform }) }
  const isDatabase = (name: string): boolean =>
    assumed.plans.some((plan) => plan.service === name && deploymentOf(plan).database !== undefined)
  const { env: all, withheld } = buildVariables(own, artifacts.get(source)?.manifest ?? {}, build, isDatabase)
  const pinned = Object.entries(secrets).map(([variable, name]) => ({
    variable,
    name,
    version: assumed.secretVersion(name) ?? 0,
  }))
  const { read, unread } = splitVariables(all, build)
  const keyOf = (files: string, variables: object): string =>
    idOf([files, commands, folder, variables, pinned, labels, ...(image ? [image] : [])])
  const relevant = build.reads ? [read, build.reads] : all
  const key = keyOf(source, relevant)
  // A client before 3.13 sends no `reads`.
  const keys = [key, keyOf(source, all)]
  const stored = records
    .revisions(project)
    .toSorted((a, b) => b.number - a.number)
    .flatMap(({ builds = [] }) => builds)
    .filter((each) => artifacts.get(each.artifact ?? ''))
  // A node of an earlier release may have joined since.
  const isReadable = ({ artifact = '' }: StoredBuild): boolean =>
    !artifacts.get(artifact)?.output?.layers.some(isZstdLayer) || allReadZstd(reconciler.planNodes().filter(isOnline))
  const earlier = stored.find((each) => keys.includes(each.key) && isReadable(each))
  const record = { service, key, source, settings: build }
  const refusals: DeployPlan['refusals'][number][] = []
  if (image ? platform === undefined || commands.length > 0 : (platform ?? commands.length === 0)) {
    const message = 'a program is built with commands, and an image without: correct "build"'
    refusals.push({ code: 'P2P_DEPLOY_INVALID', message, key: 'build' })
  }
  if (pinned.length > 0) {
    // A build may read exactly those secrets that the service itself could be given.
    const { preview } = await orchestrator.prepare({ ...own, secrets }, assumed)
    const denied = preview.refusals.filter(
      ({ code, key }) => key === 'secrets' || /_(ACCESS_DENIED|SECRET_UNKNOWN)$/.test(code),
    )
    refusals.push(...denied.map((refusal) => ({ ...refusal, key: 'build' })))
  }
  if (earlier && !force) {
    const { artifact, inputs, nodeId, unread: got = unread } = earlier
    const reused = { ...record, artifact, inputs, nodeId, unread: got, state: 'reused' } as const
    return { record: reused, refusals, notes: unreadNotes(got, unread) }
  }
  const problem = builderProblem(reconciler.planNodes(), labels, build)
  if (problem !== undefined) refusals.push({ code: 'P2P_DEPLOY_REFUSED', message: problem, key: 'build' })
  // A build can leave anything in its caches, and read what others have left there.
  const owner = typeof rights === 'object' && rights.project === undefined ? service : ''
  // A server and its worker have the same generated Dockerfile.
  const ofImage = build.variables ? artifacts.get(source)?.baseLayers?.map(({ diffId }) => diffId) : service
  const recipe = image ? ofImage : commands.map(({ line }) => line)
  const cache = idOf([project, owner, Object.values(secrets).sort(), recipe, folder])
  const inputs = idOf([cache, keyOf(artifacts.get(source)?.contentsId ?? source, relevant)])
  const same = force
    ? undefined
    : [...stored, ...siblings.map((each) => each.record)].find((each) => each.inputs === inputs)
  // With the same variables as before, the node finds every command in its cache.
  const got = same?.unread ?? unread
  const env = { ...read, ...got }
  // An app that already runs on another version than it asks for must stay deployable. One with its own PATH chooses its runtime.
  const isStrict = !image && !ofPreview && !('PATH' in env) && !assumed.plans.some((plan) => plan.service === service)
  const step = {
    action: 'build',
    title: `Build ${service}`,
    built: service,
    source,
    build: image ? { ...build, image: { ...image, args: { ...env, ...image.args } } } : build,
    labels,
    env: isStrict ? { ...env, [STRICT_VERSIONS]: '1' } : env,
    withheld,
    builtOn: same?.nodeId,
    cache,
  } as const
  const work = image
    ? ['A node will build the image']
    : commands.map(({ line, folder: within }) => `A node will run${within && ` in ${within}`}: ${line}`)
  const reuse = `Only settings have changed, so ${same?.nodeId} reuses its build if it still has it`
  return {
    record: { ...record, inputs, unread: got, state: 'waiting' },
    step: { ...step, secrets: pinned, ...(force && { isFresh: true }) },
    refusals,
    notes: [...(same?.nodeId === undefined ? work : [reuse]), ...unreadNotes(got, unread)],
  }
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
