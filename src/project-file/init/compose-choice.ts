/* Decides whether a repository's Compose file is its plan for production, or only evidence about its apps. */
import { partsBelow } from '../../builds/detect/app-facts.ts'
import { otherLanguageOf } from '../../builds/detect/other-languages.ts'
import { runtimesOf } from '../../builds/detect/runtime-pins.ts'
import { type ComposeEvidence, composeEvidence, servicesBuilding } from './compose-evidence.ts'
import type { Proposal } from './proposal.ts'

/** @returns the Compose file if it is the plan. Otherwise the proposal says why it is not */
export function chooseCompose(proposal: Proposal): string | undefined {
  const { compose, summary, checks } = proposal
  if (!compose) return undefined

  const { file, services } = compose
  const reason = compose.isForCluster ? undefined : whyNot(proposal, compose)
  if (reason === undefined) return file

  summary.add(
    `${file} is not deployed, because ${reason}. To deploy it instead, name it after p2p deploy, or in the repository's settings (--path)`,
  )
  const images = services.filter(({ build }) => !build).map(({ name }) => name)
  if (images.length > 0)
    checks.add(`${file} also runs ${images.join(', ')}. Add any that the app needs and this file lacks`)
  return undefined
}

function whyNot({ folder, drafts, nodes }: Proposal, compose: ComposeEvidence): string | undefined {
  if (compose.services.length === 0) return 'no service was found in it'

  // Unrecognised code may be only the tools of a Compose file that builds its apps from other folders.
  const apps = drafts.filter(({ keys, isUnrecognised }) => keys.path !== undefined && !isUnrecognised)
  const built = compose.services.filter(({ build }) => build)
  const omitted = apps.find(({ keys }) => servicesBuilding(folder, compose, keys.path ?? '.').length === 0)
  if (built.length === 0 || omitted?.keys.path === '.') return 'it does not build the app'
  if (omitted) return `it does not build ${omitted.keys.path}`

  if (nodes?.hasEngine === false) return 'no node has a container engine'
  const developed = built.find(({ isForDevelopment }) => isForDevelopment)
  return developed && `it seems to run ${developed.name} for development`
}

/** Returns the Compose file of a folder in which no app was detected, unless it leaves out the folder's source. */
export function composeWithoutApp(folder: string): string | undefined {
  const compose = composeEvidence(folder)
  if (!compose) return undefined

  const hasSource = otherLanguageOf(folder) !== undefined || [...runtimesOf(folder), ...partsBelow(folder)].length > 0
  const isPlan = compose.isForCluster || !hasSource || compose.services.some(({ build }) => build)
  return isPlan ? compose.file : undefined
}
