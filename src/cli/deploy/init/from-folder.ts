import { basename, join } from 'node:path'
import { dockerfileOf, folderProcesses } from '../../../bundles/index.ts'
import type { Proposal } from './proposal.ts'

/** Process types that Procfiles define for interactive use. They would exit immediately as services. */
const INTERACTIVE = new Set(['console', 'rake', 'shell'])

/** Adds the services that detection and the Procfile find. @throws {DeployError} if the folder has nothing to run */
export async function addFromFolder(proposal: Proposal): Promise<void> {
  const { folder, guesses, warnings } = proposal
  const { main, others, isBuilt, singleReason, apps = [] } = await folderProcesses(folder)
  for (const path of apps) {
    const isUnique = apps.filter((other) => basename(other) === basename(path)).length === 1
    const { key } = proposal.add(
      isUnique ? basename(path) : path,
      { path, build: true, grant: ['net'] },
      { hosts: [], dockerfile: dockerfileOf(join(folder, path)) },
    )
    guesses.add(`${key} is the workspace's app in ${path}`)
  }
  const source = { path: '.', build: isBuilt || undefined }
  const { dockerfile, isSite } = main ?? {}
  if (main) {
    for (const note of main.notes) guesses.add(note)
    const comment = main.notes[0]?.replace(/ \(override .*/, '')
    proposal.add(
      'web',
      { ...source, ...(main.needsNetwork && { grant: ['net'] }) },
      { hosts: [], dockerfile, isSite, singleReason, comment },
    )
  }
  addRelease(proposal, others.get('release'))
  for (const [type, command] of others) {
    if (type === 'release') continue
    if (INTERACTIVE.has(type))
      guesses.add(`Skipped the Procfile's "${type}" line, which looks interactive. Run it with p2p exec`)
    else if (/(:|--)watch\b/.test(command))
      warnings.add(
        `the Procfile's "${type}" line was skipped, because it watches files. Check that its other lines are for production`,
      )
    else if (/^(redis|valkey)-server\b/.test(command))
      warnings.add(`the Procfile's "${type}" line was skipped. Run that server with "database"`)
    else {
      const { key } = proposal.add(type, { ...source, command, grant: ['net'] }, { dockerfile })
      guesses.add(`${key} is a long-running process from the Procfile: ${command}`)
      if (dockerfile !== undefined)
        warnings.add(`${key} passes its command to the image's entry point. Check that this runs it`)
    }
    if (proposal.drafts.length === 1) addRelease(proposal, others.get('release'))
  }
}

function addRelease({ drafts: [first], guesses }: Proposal, release: string | undefined): void {
  if (!first || release === undefined) return
  first.keys.release = release
  guesses.add(`The Procfile's release command runs before each new version of ${first.key} starts: ${release}`)
}
