/* Decides how a repository without a p2p.yaml is deployed, for `p2p init` and for pushes. See docs/adr/0103-declarations-first.md. */
import { P2PError } from '../../base/errors.ts'
import { composeWithoutApp } from './compose-choice.ts'
import { type ProposalOptions, type ProposedProject, proposeProject } from './propose-project.ts'

interface ProjectChoice {
  /** Set if this file is the plan, in which case the repository needs no other. */
  composeFile: string | undefined
  proposed?: ProposedProject
  /** Why nothing is proposed. */
  refusal?: P2PError
}

/** @param folder an absolute path */
export async function chooseProject(folder: string, options: ProposalOptions): Promise<ProjectChoice> {
  try {
    const proposed = await proposeProject(folder, options)
    return { composeFile: proposed.composeFile, proposed }
  } catch (error) {
    if (!(error instanceof P2PError)) throw error
    return { composeFile: composeWithoutApp(folder), refusal: error }
  }
}
