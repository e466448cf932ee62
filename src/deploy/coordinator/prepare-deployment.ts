import type { ArtifactFacts } from '../../bundles/index.ts'
import { keepsOwnHome, undescribedValues } from '../../service/index.ts'
import type { Deployment, DeployPlan, DeployRequest, ReleaseCommandDecision } from '../contract/deployment.ts'
import { dataAgeOf, migratedDirectories } from '../plan/data-history.ts'
import { changeTo, deploymentOf, planDeployment, type ServicePlan } from '../plan/index.ts'
import { changesWithManifest, retainedVariableNotes, variableWarnings } from './check-variables.ts'
import { hostnameWarnings, interruptedStartWarnings } from './container-checks.ts'
import { decideReleaseCommand, releaseCommandRemarks } from './release-command.ts'
import { sharedDataRemarks } from './shared-data.ts'
import { unusedOptions } from './unused-options.ts'
import { relayWarnings } from './relay-checks.ts'
import { brokenUses, useWarnings } from './use-checks.ts'
import { abandonedVolumes, checkGroup, droppedVolumeWarnings } from './volume-checks.ts'
import { checkClusterSecrets } from './cluster-secrets.ts'
import type { Compatibility, Findings, PreparationInput, RequestedChange } from './preparation.ts'
import { homeNotes, nodeEnvNotes, productionDefaultsNotes, unlistedPortNotes } from './production-defaults.ts'
import { usedDatabaseNotes } from './used-databases.ts'
import { requestedDeployment } from './requested-deployment.ts'
import { collectRefusals } from './deployment-refusals.ts'
import { withKeptMounts } from '../plan/kept-paths.ts'
import { plannedLossWarnings } from './written/reported-data.ts'

export interface PreparedDeployment {
  preview: DeployPlan
  /** The resulting deployment, valid only when there are no refusals. */
  deployment: Deployment
  release?: ReleaseCommandDecision | undefined
}

const UNMOUNTED_VOLUME_NOTE =
  'A volume that is no longer mounted stays in the data directory, where "p2p data" does not list it. To use it again, mount it under its old name'

/** Computes the deployment that results from a request, and any reasons to reject it. Has no side effects. */
export function prepareDeployment(input: PreparationInput): PreparedDeployment {
  const change = requestedChange(input)
  const findings = runChecks(input, change)

  const preview: DeployPlan = {
    ...findings.planned,
    changes: listChanges(input, change, findings),
    refusals: collectRefusals(input, change, findings),
    confirmations: [findings.group, findings.sharedData, ...findings.featureRemarks].flatMap(
      (remarks) => remarks.confirmations ?? [],
    ),
    warnings: collectWarnings(input, change, findings),
  }
  const notes = collectNotes(input, change, findings)
  if (notes.length > 0) preview.notes = notes

  return { deployment: change.next.deployment, preview, release: findings.release.decision }
}

/** Returns the plan that a service would have after its rollout. */
export function assumedPlan(
  current: ServicePlan | undefined,
  { deployment, preview }: PreparedDeployment,
  wallMs: number,
): ServicePlan {
  const { generation } = deployment
  const nodes = preview.nodes.flatMap(({ nodeId, to }) => (to > 0 ? { nodeId, instances: to, generation } : []))
  // Stopping it keeps `changeTo` from parsing a schedule that may be invalid.
  const changed = changeTo(current, { ...deployment, isStopped: true }, wallMs)
  return { ...changed, deployments: [deployment], nodes }
}

function requestedChange(input: PreparationInput): RequestedChange {
  const { request, plans, artifact, artifactBefore } = input
  const plan = plans.find(({ service }) => service === request.service)
  const described = (deployment: Deployment, bundle: ArtifactFacts | undefined): RequestedChange['next'] => ({
    deployment,
    manifest: withKeptMounts(bundle?.manifest ?? {}, deployment),
  })
  return {
    plan,
    before: plan && described(deploymentOf(plan), artifactBefore),
    next: described(requestedDeployment(input, plan), artifact),
  }
}

/** Plans where the service would run, and runs the checks whose results are needed more than once. */
function runChecks(input: PreparationInput, change: RequestedChange): Findings {
  const { request, features, plans, nodes, services, contracts } = input
  const { plan, before, next } = change
  const { deployment } = next

  const group = checkGroup(deployment, input, request)
  const planned = planDeployment({
    next: deployment,
    dataPlace: group.place,
    isPlaced: input.isPlaced,
    advice: input.advice,
    plans,
    nodes,
    services,
    methods: { before: contracts.before?.methods, after: contracts.after?.methods },
    callersOf: (method) => runningCallers(input, method),
    endingCalls: request.endingCalls,
    taskUse: input.taskUse,
    force: request.force ?? false,
  })

  const featureInput = { ...input, deployment, plan, placed: planned.nodes }
  const [dataProblem] = features.flatMap((feature) => feature.dataProblem?.(featureInput) ?? [])
  const compatibility = checkCompatibility(input, change, dataProblem)
  const isDataRefused = compatibility.dataRefusal !== undefined

  return {
    planned,
    group,
    compatibility,
    featureRemarks: features.flatMap((feature) => feature.check?.(featureInput, isDataRefused) ?? []),
    clusterSecrets: checkClusterSecrets(deployment, plan, input.clusterUseOf),
    release: checkReleaseCommand(input, change),
    sharedData: sharedDataRemarks({ ...input, before, next, placed: planned.nodes }),
  }
}

/**
 * Finds the uses that the new version would break and the volumes that it would abandon.
 * @param dataProblem why it cannot use the service's data. If that refuses the deploy, the volumes are not listed
 */
function checkCompatibility(
  input: PreparationInput,
  { before, next }: RequestedChange,
  dataProblem: string | undefined,
): Compatibility {
  const { request, artifact, plans } = input
  const abandoned = artifact ? abandonedVolumes(before, next, plans, request.isProjectStep) : []
  const abandonsVolumes = abandoned.length > 0
  const useProblems = brokenUses(next.deployment, input)

  // The data of a stopped service may be about to be replaced.
  const refusesData = dataProblem !== undefined && !request.force && !before?.deployment.isStopped
  if (refusesData) return { dataRefusal: dataProblem, breakingChanges: useProblems, abandonsVolumes }

  const volumeProblems = abandoned.map(
    (volume) =>
      `the new version would not use the data of ${volume}: mount a volume of that name ("container.volumes" in manifest.json, or "volumes" in p2p.yaml or a Compose file)`,
  )
  return { dataWarning: dataProblem, breakingChanges: [...useProblems, ...volumeProblems], abandonsVolumes }
}

function checkReleaseCommand(input: PreparationInput, { plan, before, next }: RequestedChange): Findings['release'] {
  const { request, plans } = input
  const { deployment } = next
  const neighbours = deployment.release ? plans.map((each) => deploymentOf(each)) : []
  const age = dataAgeOf(input.dataHistoryOf(deployment), deployment, migratedDirectories(deployment, neighbours))
  const decision = decideReleaseCommand(request, before?.deployment, deployment, age)
  return { ...releaseCommandRemarks(request, plan, next, { decision, age }), decision }
}

function listChanges(
  input: PreparationInput,
  { before, next }: RequestedChange,
  findings: Findings,
): DeployPlan['changes'] {
  const bundles = { before: input.artifactBefore, next: input.artifact }
  const changes = changedSettings(before?.deployment, next.deployment, bundles)
  if (findings.release.decision?.reason !== 'requested') return changes
  return [...changes, { path: 'release command', to: 'runs again' }]
}

/** Lists the settings that differ between two deployments of a service, including those in their manifests. */
export function changedSettings(
  before: Deployment | undefined,
  next: Deployment,
  bundles: Record<'before' | 'next', ArtifactFacts | undefined>,
): DeployPlan['changes'] {
  const from = before && { deployment: before, manifest: bundles.before?.manifest ?? {} }
  let manifest = bundles.next?.manifest ?? {}

  // Apart from its variables, a program's manifest is only known after the build.
  if (from && bundles.next?.isSource && !bundles.next.image) manifest = { ...from.manifest, env: manifest.env }
  return changesWithManifest(from, { deployment: next, manifest })
}

/** Lists the warnings, in the order in which users see them. */
function collectWarnings(
  input: PreparationInput,
  { plan, before, next }: RequestedChange,
  findings: Findings,
): string[] {
  const { request, artifact, artifactBefore, plans, nodes, contracts, homeWarnings = [] } = input
  const { deployment, manifest } = next
  const placed = findings.planned.nodes.filter(({ to }) => to > 0).map(({ nodeId }) => nodeId)
  const ownHomeWarnings = keepsOwnHome(manifest, deployment.env) ? homeWarnings : []

  return [
    ...findings.clusterSecrets.warnings,
    ...findings.group.warnings,
    ...findings.sharedData.warnings,
    ...homeNotes(before?.deployment, deployment, ownHomeWarnings),
    ...plannedLossWarnings(input.reports ?? new Map(), findings.planned),
    ...droppedVolumeWarnings(before, deployment, plans),
    ...findings.featureRemarks.flatMap((remarks) => remarks.warnings ?? []),
    ...hostnameWarnings(artifactBefore, artifact),
    ...interruptedStartWarnings(plan, artifactBefore),
    ...findings.planned.warnings,
    ...unusedOptions(request, deployment, artifact?.manifest),
    ...variableWarnings(request, before?.deployment, next),
    ...productionDefaultsNotes(before?.deployment, deployment, next.manifest),
    ...usedDatabaseNotes(before?.deployment, deployment),
    ...nodeEnvNotes(before?.deployment, deployment, next.manifest),
    ...unlistedPortNotes(before?.deployment, deployment, next.manifest),
    ...findings.release.warnings,
    ...compatibilityWarnings(request, findings.compatibility),
    ...useWarnings(deployment, request, input),
    ...relayWarnings({ deployment, plans, nodes, placed }),
    ...unknownMethods(input, deployment),
    ...undescribedValues(contracts.after?.methods ?? []),
  ]
}

/** Warns about the incompatibilities that do not refuse this deploy. */
function compatibilityWarnings({ force }: DeployRequest, compatibility: Compatibility): string[] {
  const { breakingChanges, dataWarning, abandonsVolumes } = compatibility
  const warnings: string[] = []
  if (force) warnings.push(...breakingChanges)
  if (dataWarning !== undefined) warnings.push(dataWarning)
  if (force && abandonsVolumes) warnings.push(UNMOUNTED_VOLUME_NOTE)
  return warnings
}

function collectNotes({ request }: PreparationInput, { before, next }: RequestedChange, findings: Findings): string[] {
  return [
    ...retainedVariableNotes(request, before?.deployment, next),
    ...findings.release.notes,
    ...findings.sharedData.notes,
    ...findings.featureRemarks.flatMap((remarks) => remarks.notes ?? []),
  ]
}

/** Returns the callers that still exist. Callers that have been removed are omitted, because the change cannot break them. */
function runningCallers({ plans, services, callersOf }: PreparationInput, method: string): string[] {
  const exists = (name: string): boolean => services.has(name) || plans.some(({ service }) => service === name)
  return callersOf(method).filter((caller) => /^(person|program):/.test(caller) || exists(caller))
}

function unknownMethods({ contracts, plans, request }: PreparationInput, { version }: Deployment): string[] {
  const { before, after } = contracts
  if (!before || !after) return []
  const runs = plans.find(({ service }) => service === request.service)
  const found = [
    [runs && deploymentOf(runs).version, before],
    [version, after],
  ] as const
  return found.flatMap(([of, { unknown }]) =>
    unknown === undefined
      ? []
      : [`Compatibility check skipped: cannot determine the methods of version ${of}: ${unknown}`],
  )
}
