/* Keeps a proposal within what the cluster's nodes can run. */
import { join } from 'node:path'
import { DeployError } from '../../base/errors.ts'
import type { DatabaseKind } from '../../base/services/databases.ts'
import { folderProcesses } from '../../builds/detect/folder-processes.ts'
import { imageLayout } from '../../builds/detect/image-layout.ts'
import { otherLanguageOf } from '../../builds/detect/other-languages.ts'
import { RUNTIMES } from '../../builds/detect/runtime-pins.ts'
import { languageOf } from '../../builds/languages/generate-dockerfile.ts'
import { parseDatabaseKey } from '../project/database-keys.ts'
import { isContainer, type Proposal } from './proposal.ts'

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
    if (error instanceof DeployError) return false
    throw error
  }
}

/** Says that a Dockerfile is not used, and what the app loses with it. */
export function nameUnusedImage({ folder, summary, warnings }: Proposal, path: string, dockerfile: string): void {
  const file = join(path, dockerfile)
  summary.add(`${file} is not used, because ${NO_ENGINE}`)

  const { volumes, steps } = imageLayout(join(folder, path), dockerfile)
  if (volumes.length > 0)
    warnings.add(
      `${file} keeps data in ${volumes.join(', ')}, but is not used. Check that "volumes" has the folder in which the app saves that data`,
    )
  if (/\b(apt(-get)? .*install|apk .*add)\b/.test(steps))
    warnings.add(`${file} installs system packages, but is not used. Install those that the app needs on the nodes`)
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

    const language = draft.isSite ? undefined : languageOf(join(folder, keys.path ?? '.'), keys.command)
    if (language === undefined || nodes.runtimes?.includes(language) !== false) continue

    const { title } = RUNTIMES[language]
    warnings.add(
      `${key} cannot run yet, because no node has ${title} or a container engine. ${ADD_ENGINE}, or install ${title} on the nodes`,
    )
  }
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
