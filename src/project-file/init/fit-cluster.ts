/* Keeps a proposal within what the cluster's nodes can run. */
import { join, posix } from 'node:path'
import { intersects, validRange } from 'semver'
import { DeployError } from '../../base/errors.ts'
import type { DatabaseKind } from '../../base/services/databases.ts'
import { type AppFacts, partsBelow } from '../../builds/detect/app-facts.ts'
import { dockerfileOf } from '../../builds/detect/detect-service.ts'
import { folderProcesses } from '../../builds/detect/folder-processes.ts'
import { type ImageLayout, imageLayout } from '../../builds/detect/image-layout.ts'
import { otherLanguageOf } from '../../builds/detect/other-languages.ts'
import { mainScript } from '../../builds/detect/python-apps.ts'
import { type Language, runtimePins, RUNTIMES, runtimesOf } from '../../builds/detect/runtime-pins.ts'
import { languageOf } from '../../builds/languages/generate-dockerfile.ts'
import { volumeName } from '../../builds/packing/image-defaults.ts'
import { isInside } from '../../service/index.ts'
import { parseDatabaseKey } from '../project/database-keys.ts'
import { addVolume, type Draft, isContainer, type Proposal } from './proposal.ts'

const NO_ENGINE = 'no node has a container engine'
const ADD_ENGINE = 'Install Docker on a node, set container_engine in its configuration, and restart it'

/** The servers that work with the same drivers and URLs. Debian has only MariaDB. */
const SUBSTITUTES: Partial<Record<DatabaseKind, DatabaseKind>> = { mysql: 'mariadb', redis: 'valkey', valkey: 'redis' }

/** Whether a folder's Dockerfile has to be passed over for lack of an engine, and the app can run without it. */
export async function runsWithoutEngine({ folder, nodes }: Proposal, path: string): Promise<boolean> {
  const absolute = join(folder, path)
  if (nodes?.hasEngine !== false || otherLanguageOf(absolute)) return false

  try {
    await folderProcesses(absolute, true)
    return true
  } catch (error) {
    if (error instanceof DeployError) return hasOwnCode(absolute)
    throw error
  }
}

/** Whether a folder has code that a command could start. A package.json above other apps usually has only their tools. */
export function hasOwnCode(folder: string): boolean {
  const runtimes = runtimesOf(folder)
  if (runtimes.some((runtime) => runtime !== 'node')) return true

  const hasCode = runtimes.length > 0 || mainScript(folder) !== undefined
  return hasCode && !otherLanguageOf(folder) && partsBelow(folder).length === 0
}

/** Says that a Dockerfile is not used, and what the app loses with it. */
export function nameUnusedImage({ folder, summary, warnings }: Proposal, path: string, dockerfile: string): void {
  const file = join(path, dockerfile)
  summary.add(`${file} is not used, because ${NO_ENGINE}`)

  const image = imageLayout(join(folder, path), dockerfile)
  const volumes = image.volumes.filter((each) => !isBesideCode(image, each))
  if (volumes.length > 0)
    warnings.add(
      `${file} keeps data in ${volumes.join(', ')}, but is not used. Check that "volumes" has the folder in which the app saves that data`,
    )
  if (/\b(apt(-get)? .*install|apk .*add)\b/.test(image.steps))
    warnings.add(`${file} installs system packages, but is not used. Install those that the app needs on the nodes`)
}

/** Reads the Dockerfile that a service does not use for lack of an engine. It still says what the app expects. */
export function unusedImageOf({ folder, nodes }: Proposal, draft: Draft): ImageLayout | undefined {
  if (nodes?.hasEngine !== false || isContainer(draft)) return undefined

  const absolute = join(folder, draft.keys.path ?? '.')
  const dockerfile = dockerfileOf(absolute)
  return dockerfile === undefined ? undefined : imageLayout(absolute, dockerfile)
}

/** Gives a program the volumes that its unused Dockerfile declares in the app's folder. */
export function addImageVolumes(proposal: Proposal, draft: Draft, { holdsCode }: AppFacts): void {
  const image = unusedImageOf(proposal, draft)
  if (!image) return

  for (const declared of image.volumes.filter((each) => isBesideCode(image, each))) {
    const path = posix.join(draft.directory ?? '.', posix.relative(image.directory as string, declared))
    const mounted = (draft.keys.volumes ?? []).flatMap((each) => each.split(':')[1] ?? [])
    if (mounted.some((each) => each === path || isInside(path, each))) continue

    if (holdsCode(path) || mounted.some((each) => isInside(each, path)))
      proposal.warnings.add(
        `the Dockerfile keeps data in ${path}. Check that "volumes" covers what the app saves there`,
      )
    else {
      const volume = addVolume(draft, volumeName(path), path)
      proposal.guesses.add(`${draft.key} gets the volume ${volume}, because its Dockerfile declares that folder`)
    }
  }
}

function isBesideCode({ directory }: ImageLayout, path: string): boolean {
  return directory !== undefined && isInside(path, directory)
}

/** Warns of each service that no node can run. With an engine, every language gets an image. */
export function nameUnrunnableServices({ folder, drafts, nodes, warnings }: Proposal): void {
  if (nodes?.hasEngine !== false) return

  for (const draft of drafts) {
    const { key, keys } = draft
    if (isContainer(draft)) {
      warnings.add(`${key} cannot run yet, because it is a container and ${NO_ENGINE}. ${ADD_ENGINE}`)
      continue
    }

    const absolute = join(folder, keys.path ?? '.')
    const language = draft.isSite ? undefined : languageOf(absolute, keys.command)
    if (language === undefined) continue

    const unmet = unmetPin(absolute, language, nodes.versions?.[language])
    if (unmet !== undefined) warnings.add(`${key} cannot run yet, because ${unmet}`)
    if (nodes.runtimes?.includes(language) !== false) continue

    const { title } = RUNTIMES[language]
    warnings.add(
      `${key} cannot run yet, because no node has ${title} or a container engine. ${ADD_ENGINE}, or install ${title} on the nodes`,
    )
  }
}

/** Describes a version that the app asks for and no node has, with the fix. */
function unmetPin(folder: string, language: Language, installed: readonly string[] = []): string | undefined {
  if (installed.length === 0) return undefined

  const isInstalled = (range: string): boolean => installed.some((each) => intersects(range, validRange(each) ?? '*'))
  const pin = runtimePins(folder, language).find(({ range = '*' }) => !isInstalled(range))
  if (!pin) return undefined

  const cause = `${pin.file} asks for ${RUNTIMES[language].title} ${pin.shown}, but the nodes have ${installed.join(', ')}`
  return `${cause}. Change ${pin.file} if the app works with that, or install its version or Docker on the nodes`
}

/** Replaces each database that no node can run with a compatible one that is installed, or warns of it. */
export function fitDatabases({ databases, databaseVersions, nodes, summary, warnings }: Proposal): void {
  const installed = nodes?.databases
  if (!installed || nodes.hasEngine) return

  for (const [key, wanted] of databases) {
    if (installed.includes(wanted)) continue

    const { kind } = parseDatabaseKey(wanted)
    const candidates = [kind, SUBSTITUTES[kind] ?? kind].map((each) => `${each}:${databaseVersions[each]}`)
    const chosen = candidates.find((each) => installed.includes(each))
    const cause = `no node has ${wanted} or a container engine`
    if (chosen === undefined) {
      warnings.add(`${key} cannot run yet, because ${cause}. ${ADD_ENGINE}, or install that server`)
      continue
    }

    databases.set(key, chosen)
    summary.add(`${key} is the installed ${chosen}, because ${cause}`)
  }
}
