import { hash } from 'node:crypto'
import { ENGINE_LABEL } from '../../base/cluster/member.ts'
import { isAtOrBelow } from '../../base/system/is-within.ts'
import { isPublicName } from '../../base/text/variables.ts'
import type { RepositoryHashes } from '../../bundles/contract/repository-files.ts'
import { type Build, isInstallerVariable, STRICT_VERSIONS } from '../contract/build.ts'
import type { Deployment, DeployPlan, DeployRequest } from '../../deploy/contract/deployment.ts'
import type { ProjectRequest } from '../../deploy/contract/project.ts'
import { deploymentOf } from '../../deploy/plan/index.ts'
import type { DesiredState } from '../../deploy/coordinator/desired-state.ts'
import type { PlannedStep } from '../../deploy/coordinator/operations/operation.ts'
import type { OrchestratorArtifacts } from '../../deploy/coordinator/orchestrator-artifacts.ts'
import type { ProjectFeature } from '../../deploy/coordinator/projects/project-features.ts'
import type { ProjectStore, StoredBuild } from '../../deploy/coordinator/projects/project-store.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import type { StoredOrchestrator } from '../../deploy/coordinator/stored-orchestrator.ts'
import { withBuilds } from './build-results.ts'
import { type BuildVariables, buildVariables, missingVariableWarnings } from './build-variables.ts'
import { ableBuilders, noBuilderText, unmetPinProblem, usesPython } from './choose-builder.ts'
import { hasSameRepositoryInputs, originOf, recordedBuilds } from './repository-inputs.ts'
import { areCurrent, type PlannedProbe, planProbe } from './plan-probe.ts'
import { settingsWarnings } from './settings-warnings.ts'
import { keptAfter } from '../../deploy/plan/kept-paths.ts'
import type { Manifest } from '../../service/index.ts'
import type { StoredAnswers } from '../contract/probe.ts'

interface PlanBuildNeeds {
  state: Pick<DesiredState, 'plan'>
  records: Pick<ProjectStore, 'revisions'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  orchestrator: Pick<StoredOrchestrator, 'prepare'>
  reconciler: Pick<Reconciler, 'planNodes'>
}

const SQL_KINDS: readonly unknown[] = ['postgres', 'mysql', 'mariadb']
const INSTALLS_PACKAGES = /\b(npm|pnpm|yarn|bun) (ci|install)\b/

type Assumed = NonNullable<Parameters<StoredOrchestrator['prepare']>[1]>
type BuildStep = PlannedStep & { action: 'build' }
type Refusal = DeployPlan['refusals'][number]

interface BuildTarget {
  /** The service's own request, whose bundle is the source. */
  own: DeployRequest
  build: Build
  assumed: Assumed
  hosts: readonly string[]
}

/** A service's build, with its labels, variables and secrets resolved. */
interface BuildSpec extends BuildVariables {
  service: string
  /** The digest of the bundle with the source code. */
  source: string
  /** Set if the source has the rest of its repository. */
  repository: RepositoryHashes | undefined
  build: Build
  /** The platform of the image, if the source was packed for one. */
  platform: string | undefined
  /** The labels of the nodes that may build. */
  labels: Record<string, string>
  secrets: BuildStep['secrets']
  /** Set if the build asks the app for its settings. */
  probe: PlannedProbe | undefined
}

/** How a build step uses the work of other builds. */
interface Caching {
  /** Builds with the same value share their caches on a node. */
  cache: string
  /** Identifies what the commands read, without the settings with which their output is packed. */
  inputs: string
  /** The node that has the cache. */
  cachedOn: string | undefined
  /** The same node, if its last build had the same inputs. */
  builtOn: string | undefined
  /** The answers of the app in a build with the same inputs. */
  probed?: StoredAnswers | undefined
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
        async prepare({ build, hosts = [], isFresh }, own, assumed) {
          if (!build) return {}
          const target = { own, build, assumed, hosts: hosts.map(({ host }) => host) }
          const planned = await planBuild(needs, isFresh ? { ...request, force: true } : request, target, builds)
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
          // A node reuses its previous build, so services with the same commands and variables come together.
          const groups = Map.groupBy(steps, ({ cache, env, build }) => JSON.stringify([cache, env, build.commands]))
          return {
            first: [...groups.values()].flat(),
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
  const outer = spec.repository && { ownId: spec.repository.ownId, origin: originOf(needs, request.project, source) }
  const record = {
    service,
    key: buildKey(spec, outer?.ownId ?? source),
    source,
    settings: build,
    ...(outer && { outer }),
  }
  const stored = recordedBuilds(needs, request.project).filter(({ artifact = '' }) => needs.artifacts.get(artifact))
  const reusable = findReusableBundle(needs, spec, stored, cacheIdOf(needs, request, spec))

  const warnings = missingVariableWarnings(target.own, build, spec)
  const refusals = checkBuildKind(spec)
  if (spec.secrets.length > 0) refusals.push(...(await checkSecretAccess(needs, target)))

  if (reusable && !request.force) {
    const { artifact, cache, inputs, nodeId, probed } = reusable
    if (record.outer) Object.assign(record.outer, { used: reusable.outer?.used })
    if (spec.probe && probed) warnings.push(...settingsWarnings(spec.probe, probed.answers))
    return {
      record: { ...record, artifact, cache, inputs, nodeId, state: 'reused', ...(probed && { probed }) },
      refusals,
      warnings,
      notes: [],
    }
  }

  const otherBuilds = siblings.map((sibling) => sibling.record)
  const caching = planCaching(needs, request, spec, otherBuilds)
  const { cache, inputs, builtOn } = caching
  const step = createStep(request, spec, caching, target.assumed)
  const owner = rehearsedProject(request)
  if (owner !== undefined) step.owner = owner

  // The build would fail for the same reason, but only after its time in the queue.
  const checksPins = STRICT_VERSIONS in step.env && !request.force
  const builders = ableBuilders(needs.reconciler.planNodes(), spec.labels)
  const pinProblem = checksPins ? unmetPinProblem(builders, build) : undefined
  const problem = builders.length === 0 ? noBuilderText(spec.labels, build) : pinProblem
  if (problem !== undefined) refusals.push({ code: 'P2P_DEPLOY_REFUSED', message: problem, key: 'build' })

  return {
    record: { ...record, cache, inputs, state: 'waiting' },
    step,
    refusals,
    warnings,
    notes: workNotes(build, builtOn),
  }
}

function resolveBuild({ artifacts }: PlanBuildNeeds, target: BuildTarget): BuildSpec {
  const { own, build, assumed } = target
  const { service, artifact: source = '' } = own
  const bundle = artifacts.get(source)

  const platform = bundle?.image?.platform
  const labels: Record<string, string> = { ...(build.labels ?? own.placement?.labels) }
  if (platform) labels[ENGINE_LABEL] = platform

  const isDatabase = (name: string): boolean =>
    assumed.plans.some((plan) => plan.service === name && (deploymentOf(plan).database ?? deploymentOf(plan).bucket))
  const { env, withheld } = buildVariables(own, bundle?.manifest ?? {}, build, isDatabase)

  const secrets = Object.entries(build.secrets ?? {}).map(([variable, name]) => ({
    variable,
    name,
    version: assumed.secretVersion(name) ?? 0,
  }))

  const probe = probeOf(target, bundle?.manifest)
  return { service, source, repository: bundle?.outer, build, platform, labels, env, withheld, secrets, probe }
}

function probeOf({ own, build, assumed, hosts }: BuildTarget, manifest: Manifest = {}): PlannedProbe | undefined {
  if (!build.entry) return undefined

  const deployed = (service: string): Deployment | undefined => {
    const plan = assumed.plans.find((each) => each.service === service)
    return plan && deploymentOf(plan)
  }
  const holdsTables = (service: string): boolean => SQL_KINDS.includes(deployed(service)?.database?.kind)
  return planProbe(build.entry, { own, manifest, hosts, holdsTables, kept: keptAfter(own, deployed(own.service)) })
}

/** Hashes everything that decides a build's output. Revisions store the result, so its form must not change. */
function buildKey(spec: BuildSpec, filesId: string, variables: object = spec.env): string {
  const { commands, folder, image } = spec.build
  const parts: unknown[] = [filesId, commands, folder, variables, spec.secrets, spec.labels]
  if (image) parts.push(image)
  return idOf(parts)
}

/** Whether a stored build had the same files, settings and variables. */
function hasSameKey({ key, settings, unread = {} }: StoredBuild, spec: BuildSpec, filesId: string): boolean {
  if (key === buildKey(spec, filesId)) return true

  // A key of 3.20 covers only some of the variables, and the others are stored beside it.
  const keyed = Object.entries(spec.env).filter(([name]) => !Object.hasOwn(unread, name))
  const hasSameOthers = Object.entries(unread).every(([name, value]) => spec.env[name] === value)
  return hasSameOthers && key === buildKey(spec, filesId, [Object.fromEntries(keyed), settings?.reads])
}

/** Finds a build with the same key whose result still holds. */
function findReusableBundle(
  { state }: PlanBuildNeeds,
  spec: BuildSpec,
  stored: readonly StoredBuild[],
  cache: string,
): StoredBuild | undefined {
  const { repository } = spec
  const filesId = repository?.ownId ?? spec.source

  // A newer build with the same key may be that of an update that was refused or undone.
  const plan = state.plan(spec.service)
  const running = stored.filter(({ artifact }) => plan && artifact === deploymentOf(plan).artifact)

  return [...running, ...stored].find((other) => {
    const { probed } = other
    if (!hasSameKey(other, spec, filesId)) return false

    // A build reports which files it has used, and only builds that share a cache trust each other.
    if (repository && (other.cache !== cache || !hasSameRepositoryInputs(other, repository))) return false

    // The app has to be asked again. The node that has built it then only repeats the packing.
    return !spec.probe || !probed || areCurrent(probed, spec.probe)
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

/** Finds the node that has a build's cache, and whether that holds the output of the same commands on the same files. */
function planCaching(
  needs: PlanBuildNeeds,
  request: ProjectRequest,
  spec: BuildSpec,
  siblings: readonly StoredBuild[],
): Caching {
  const cache = cacheIdOf(needs, request, spec)
  const { contentsId = spec.source, baseLayers } = needs.artifacts.get(spec.source) ?? {}
  const parts: unknown[] = [cache, buildKey(spec, contentsId)]
  if (baseLayers) parts.push(baseLayers.map(({ diffId }) => diffId))
  // A node does not reuse the output of a forced build in a later deploy.
  if (request.force) parts.push('forced')
  const inputs = idOf(parts)

  const history = [...siblings.toReversed(), ...recordedBuilds(needs, request.project)]
  const ofCache = history.filter((other) => other.cache === cache)
  const able = ableBuilders(needs.reconciler.planNodes(), spec.labels).map(({ nodeId }) => nodeId)
  // Services with the same inputs leave the cache as they have found it.
  const changes = ofCache.filter((other) => other.state !== 'waiting' || other.inputs !== inputs)
  const { cachedOn, last } = locateCache(changes.length > 0 ? changes : sharedBuilds(needs, request, cache), able)
  if (request.force) return { cache, inputs, cachedOn, builtOn: undefined }

  const hasOutput = (other: StoredBuild): boolean => other.artifact !== undefined || siblings.includes(other)

  const isSame = (other: StoredBuild): boolean => other.inputs === inputs
  const { probed } = history.find((other) => isSame(other) && hasOutput(other)) ?? {}
  const isBuilt = last !== undefined && isSame(last) && last.artifact !== undefined && spec.build.image?.cache !== false
  return { cache, inputs, probed, cachedOn, builtOn: isBuilt ? cachedOn : undefined }
}

/** Returns production's builds with the cache of a rehearsal. */
function sharedBuilds(needs: PlanBuildNeeds, { preview }: ProjectRequest, cache: string): StoredBuild[] {
  return preview ? recordedBuilds(needs, preview.project).filter((other) => other.cache === cache) : []
}

/**
 * Returns the node on which a cache was last used with success, and the build whose output it will hold.
 * @param builds those that share the cache, newest first
 * @param able the nodes that may build
 */
function locateCache(
  builds: readonly StoredBuild[],
  able: readonly string[],
): { cachedOn: string | undefined; last: StoredBuild | undefined } {
  // A reused build has not run, but it stands for one whose revision may have been deleted.
  const ordered = builds.toSorted((a, b) => Number(a.state === 'reused') - Number(b.state === 'reused'))
  const cachedOn = ordered.find(({ artifact, nodeId = '' }) => artifact !== undefined && able.includes(nodeId))?.nodeId
  return { cachedOn, last: ordered.find(({ nodeId, state }) => nodeId === cachedOn || state === 'waiting') }
}

function cacheIdOf(needs: PlanBuildNeeds, request: ProjectRequest, spec: BuildSpec): string {
  const { project, rights, precedesDeploy, isAgent = false } = request
  const { secrets = {}, folder } = spec.build
  // A build can leave anything in its caches, and read what others have left there.
  const isLimitedToServices = typeof rights === 'object' && rights.project === undefined
  const original = rehearsedProject(request)
  const rehearsers = precedesDeploy ? '' : `rehearsals of ${isAgent ? 'agents' : 'users'}`
  const users = original === undefined ? (isLimitedToServices ? spec.service : '') : rehearsers

  const service = original === undefined ? spec.service : spec.service.replace(project, original)
  const recipe = workspaceRecipeOf(spec) ?? [recipeOf(needs, { ...spec, service }), folder]
  return idOf([original ?? project, users, Object.values(secrets).sort(), ...recipe])
}

/** Identifies how the JavaScript workspace around a service is installed. Services that agree on that share a cache, and so an installation. */
function workspaceRecipeOf({ build, env }: BuildSpec): unknown[] | undefined {
  const { commands, folder } = build
  const isAbove = (other: string): boolean => other !== folder && isAtOrBelow(folder, other)
  const installation = commands.filter((each) => isAbove(each.folder) && INSTALLS_PACKAGES.test(each.line))
  // A virtual environment lasts only until the next build in its cache.
  if (installation.length === 0 || usesPython(commands)) return undefined

  const isForInstallation = (name: string): boolean =>
    isInstallerVariable(name) || (Object.hasOwn(build.env ?? {}, name) && !isPublicName(name))
  return ['workspace', installation.map(({ line }) => line), Object.keys(env).filter(isForInstallation)]
}

/** Returns the project that keeps a rehearsal's caches, because the rehearsal itself is soon deleted. */
function rehearsedProject({ preview }: ProjectRequest): string | undefined {
  return preview?.isRehearsal ? preview.project : undefined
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
  const env = { ...spec.env }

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
    cachedOn: caching.cachedOn,
    builtOn: caching.builtOn,
    cache: caching.cache,
    secrets,
  }
  // A Dockerfile receives the variables as build arguments.
  if (image) step.build = { ...build, image: { ...image, args: { ...env, ...image.args } } }
  if (spec.probe) step.probe = spec.probe
  if (spec.probe && caching.probed && areCurrent(caching.probed, spec.probe)) step.probed = caching.probed
  if (request.precedesDeploy) step.precedesDeploy = true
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
