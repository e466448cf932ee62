import type { ApiProposal } from '../../../api/types.ts'
import { usageError } from '../../../base/errors.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import type { Session } from '../../../client/session/connect.ts'
import { PREPARATION_MS_MAX } from '../../../client/session/deployment-path.ts'
import { reportOperation } from '../../../client/session/follow/follow-operation.ts'
import { styler } from '../../../client/terminal/style.ts'
import { proposalLine, proposalText } from '../../output/proposal-text.ts'

interface ApproveFlags {
  proposal?: string
  branch?: string
  commit?: string
  yes?: true
  detach?: true
}

export async function listProposals(session: Session): Promise<ApiProposal[]> {
  return (await session.call('GET /api/proposals')).proposals
}

/** Approves the proposal that `p2p repos approve` refers to. @returns the exit code, or undefined if it refers to a push */
export async function approveProposal(
  cli: CliContext,
  session: Session,
  project: string,
  flags: ApproveFlags,
): Promise<number | undefined> {
  if ((flags.branch ?? flags.commit) !== undefined) return undefined
  const proposals = (await listProposals(session)).filter((each) => each.project === project)
  const asks = cli.input.isTTY === true && !flags.yes
  const id = flags.proposal ?? (await onlyProposal(cli, session, proposals, asks))
  if (id === undefined) return undefined
  // The coordinator explains why anything else cannot be approved.
  const proposal = proposals.find((each) => each.id === id && !each.is_stale)
  if (proposal) cli.stderr.write(proposalText(proposal, cli.wallMs(), styler(cli.stderr, cli.environment)))
  if (proposal && asks) await confirm(cli, 'Approve and deploy it?')
  const request = { params: { project, id }, timeoutMs: PREPARATION_MS_MAX }
  const { operation } = await session.call('POST /api/proposals/{project}/{id}/approve', request)
  return operation ? reportOperation(cli, session, operation, { ...flags, output: 'table' }) : 0
}

async function onlyProposal(
  cli: CliContext,
  session: Session,
  proposals: readonly ApiProposal[],
  asks: boolean,
): Promise<string | undefined> {
  const [first] = proposals
  if (!first) return undefined
  const repository = (await session.call('GET /api/repos')).repositories.find(({ name }) => name === first.project)
  if (repository?.last_push?.approval) return undefined
  // A script that approves pushes must not deploy an agent's code instead.
  if (proposals.length === 1 && (asks || !repository)) return first.id
  const lines = proposals.map((each) => proposalLine(each, cli.wallMs())).join('')
  throw usageError(`No push of ${first.project} needs approval. Choose a proposal with --proposal:\n${lines.trimEnd()}`)
}
