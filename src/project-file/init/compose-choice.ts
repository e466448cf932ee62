/* Decides whether a repository's Compose file is its plan for production, or only evidence about its apps. */
import { basename } from 'node:path'
import { partsBelow } from '../../builds/detect/app-facts.ts'
import { otherLanguageOf } from '../../builds/detect/other-languages.ts'
import { runtimesOf } from '../../builds/detect/runtime-pins.ts'
import { serverOf } from '../../databases/engines/engines.ts'
import { parseDatabaseKey } from '../project/database-keys.ts'
import { type ComposeEvidence, composeEvidence, type DeclaredService, servicesBuilding } from './compose-evidence.ts'
import type { Proposal } from './proposal.ts'

/** @returns the Compose file if it is the plan. Otherwise the proposal says why it is not */
export function chooseCompose(proposal: Proposal): string | undefined {
  const { compose, summary, checks } = proposal
  if (!compose) return undefined

  const { file } = compose
  const reason = compose.isForCluster ? undefined : whyNot(proposal, compose)
  if (reason === undefined) return file

  summary.add(
    `${file} is not deployed, because ${reason}. To deploy it instead, name it after p2p deploy, or in the repository's settings (--path)`,
  )
  const images = otherServices(proposal, compose)
  if (images.length > 0)
    checks.add(`${file} also runs ${images.join(', ')}. Add any that the app needs and this file lacks`)
  return undefined
}

/** Names the images that are neither the app itself nor a server that the proposal has. */
function otherServices(proposal: Proposal, { services }: ComposeEvidence): string[] {
  const kinds = Array.from(proposal.databases.values(), (text) => parseDatabaseKey(text).kind)
  const images = proposal.drafts.flatMap(({ keys }) => keys.image?.split(':')[0] ?? [])
  const servers = [...kinds, ...kinds.map((kind) => serverOf(kind).url.scheme), ...images]
  const provided = services.filter(({ image }) => servers.some((server) => image?.startsWith(server)))

  // A file that builds nothing may run the app from its published image.
  const ownNames = [proposal.name, basename(proposal.folder)].map((name) => name.toLowerCase())
  const buildsNothing = services.every(({ build }) => !build)
  const isApp = ({ image = '', dependencies }: DeclaredService): boolean =>
    ownNames.includes(image) || (buildsNothing && provided.some(({ name }) => dependencies.includes(name)))

  return services.filter((each) => !each.build && !provided.includes(each) && !isApp(each)).map(({ name }) => name)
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
