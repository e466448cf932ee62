import { isDeepStrictEqual } from 'node:util'
import { cutText } from '../../../base/text/cut-text.ts'
import { looksLikeSecret } from '../../../base/text/variables.ts'
import type { ArtifactFacts } from '../../../bundles/index.ts'
import type { Deployment } from '../../contract/deployment.ts'
import type { ProjectRequest } from '../../contract/project.ts'
import type { SecretValue } from '../../contract/secrets.ts'
import { type ChangeEffect, INTENDED } from '../../contract/undo-verdict.ts'
import { codeOf } from '../../plan/data-history.ts'
import { isContainer, type ServicePlan } from '../../plan/index.ts'
import type { SecretStore } from '../../secrets/secret-store.ts'
import type { DesiredState } from '../desired-state.ts'
import type { OrchestratorArtifacts } from '../orchestrator-artifacts.ts'
import { deploymentIn, type ProjectState } from '../projects/project-state.ts'
import { withdrawnAccess } from './service-access.ts'
import { type SecretReader, type ServiceValue, storeNamedBy, valuesOf } from './service-values.ts'

/* Derives the effects of a change from the two states of its project. */

const TEXT_CHARACTERS_MAX = 200
/** A key that was stored as a plain variable can leak as well as a secret. */
const KEY_NAME = /(^|_)KEY$/i
const PUBLIC_NAME = /PUBLI(C|SHABLE)/i

export interface EffectNeeds {
  state: Pick<DesiredState, 'plan'>
  artifacts: Pick<OrchestratorArtifacts, 'get'>
  secrets: Pick<SecretStore, 'value'>
}

export interface ChangeDetails {
  isIntended?: boolean | undefined
  skipsCheck?: boolean | undefined
  /** The values that the change has yet to store. */
  secretValues?: readonly SecretValue[]
}

type Values = ReadonlyMap<string, ServiceValue>

/** Lists what a change does that matters to whoever takes it back. A service has at most one effect of each kind. */
export function effectsOfChange(
  needs: EffectNeeds,
  current: Pick<ProjectState, 'deployments'>,
  next: Pick<ProjectState, 'deployments' | 'releaseCommands'>,
  { isIntended, skipsCheck, secretValues = [] }: ChangeDetails = {},
): ChangeEffect[] {
  const read: SecretReader = (name, version) =>
    needs.secrets.value(name, version) ?? secretValues.find((each) => each.name === name)?.value
  const effects: ChangeEffect[] = isIntended || skipsCheck ? [INTENDED] : []

  for (const after of next.deployments) {
    const { service } = after
    const before = deploymentIn(current, service)
    if (before === after) continue

    const release = next.releaseCommands.get(service)
    const texts: Partial<Record<ChangeEffect['kind'], string | undefined>> = {
      ...(before ? changeTexts(needs, before, after, read) : { 'moves-writes': additionText(needs, after) }),
      'runs-job': runsJob(before, after) ? `runs the one-off job ${service}, which may migrate data` : undefined,
      'runs-release':
        release?.runs && release.reason !== 'repeat'
          ? `ran the release command of ${service}, which may have migrated data`
          : undefined,
    }
    for (const [kind, text] of Object.entries(texts) as [ChangeEffect['kind'], string | undefined][])
      if (text !== undefined) effects.push({ kind, service, text: cutText(text, TEXT_CHARACTERS_MAX) })
  }
  return effects
}

/** Like {@link effectsOfChange}, for a request that lists its project's services. */
export function effectsOfRequest(
  needs: EffectNeeds,
  request: ProjectRequest,
  current: ProjectState,
  next: ProjectState,
): ChangeEffect[] {
  const secretValues = [request, ...request.services].flatMap((each) => each.secretValues ?? [])
  return effectsOfChange(needs, current, next, { ...request, secretValues })
}

/** Whether a service keeps files of its own, which nobody but its code understands. */
export function hasOwnData(deployment: Deployment, plan: ServicePlan | undefined): boolean {
  const { volumes = {}, usesDataDirectory, hasUnnamedVolumes } = deployment
  return Object.keys(volumes).length > 0 || Boolean(usesDataDirectory ?? hasUnnamedVolumes ?? plan?.data?.length)
}

export function copiesOf({ database, bucket }: Deployment): number {
  return (database ?? bucket)?.copies ?? 1
}

function runsJob(before: Deployment | undefined, after: Deployment): boolean {
  return after.job?.kind === 'once' && before?.processGeneration !== after.processGeneration
}

function additionText({ state }: EffectNeeds, added: Deployment): string | undefined {
  const storesData = (added.database ?? added.bucket) !== undefined || hasOwnData(added, state.plan(added.service))
  return storesData ? `adds ${added.service}, which may hold new data` : undefined
}

function changeTexts(
  needs: EffectNeeds,
  before: Deployment,
  after: Deployment,
  read: SecretReader,
): Partial<Record<ChangeEffect['kind'], string | undefined>> {
  const { service } = after
  const bundles = [before, after].map(({ artifact }) => needs.artifacts.get(artifact))
  // A program's own defaults are known only once it is built.
  const isUnbuilt = bundles.some((bundle) => bundle?.isSource && !bundle.image)
  const manifestOf = (bundle: ArtifactFacts | undefined): ArtifactFacts['manifest'] =>
    isUnbuilt ? { env: bundle?.manifest.env } : (bundle?.manifest ?? {})

  const earlier = valuesOf(before, manifestOf(bundles[0]), read)
  const later = valuesOf(after, manifestOf(bundles[1]), read)
  const packed = before.secrets[bundles[0]?.manifest.container?.envSecret ?? '']
  return {
    'converts-data': mayConvertData(needs, before, after) ? `may convert the data of ${service}` : undefined,
    'moves-writes': movedVolumeText(before, after) ?? movedStoreText(service, earlier, later),
    'withdraws-access': withdrawnAccess(before, after, packed)[0] ?? replacedKeyText(earlier, later),
    'changes-copies': copiesOf(before) === copiesOf(after) ? undefined : `changes the copies of ${service}`,
  }
}

/** Many apps and images upgrade their files when they start, and then refuse an older version. */
function mayConvertData({ state }: EffectNeeds, before: Deployment, after: Deployment): boolean {
  if (after.database ?? after.bucket) {
    const serverOf = ({ database }: Deployment): unknown => [database?.kind, database?.version, database?.form]
    if (!isDeepStrictEqual(serverOf(before), serverOf(after))) return true

    // Its bundle also holds its copies and a bucket's access. Only a container's bundle can hold another server.
    if (!isDeepStrictEqual([before.database, before.bucket], [after.database, after.bucket])) return false
    return (after.database ?? after.bucket)?.form === 'container' && before.artifact !== after.artifact
  }

  // A container's base image may be the app, so a new build of the same code counts too.
  const isOtherCode = isContainer(after) ? before.artifact !== after.artifact : codeOf(before) !== codeOf(after)
  return isOtherCode && hasOwnData(before, state.plan(before.service))
}

function movedVolumeText(before: Deployment, after: Deployment): string | undefined {
  const mounts = Object.entries(after.volumes ?? {})
  const [, added] = mounts.find(([local, { name }]) => before.volumes?.[local]?.name !== name) ?? []
  if (added) return `moves writes of ${after.service} to the volume ${added.name}`

  const startsStoring = after.usesDataDirectory && !before.usesDataDirectory
  return startsStoring ? `moves writes of ${after.service} to its data directory` : undefined
}

function movedStoreText(service: string, earlier: Values, later: Values): string | undefined {
  const names = [...new Set([...earlier.keys(), ...later.keys()])]
  const moved = names.find(
    (name) => storeNamedBy(name, earlier.get(name)?.value) !== storeNamedBy(name, later.get(name)?.value),
  )
  return moved && `changes ${moved}, which may move the writes of ${service} elsewhere`
}

function replacedKeyText(earlier: Values, later: Values): string | undefined {
  for (const [name, { value = '', isSecret }] of earlier) {
    if (isSecret || later.get(name)?.value === value) continue

    const isKey = KEY_NAME.test(name) && !PUBLIC_NAME.test(name) && value !== ''
    if (isKey || looksLikeSecret(name, value)) return `replaces ${name}, which looks like a secret`
  }
  return undefined
}
