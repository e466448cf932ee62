import { type Command, Option } from '@commander-js/extra-typings'
import { codeOf } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, withReport } from '../../../client/options.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { type ApiOutdatedItem, outdatedItems } from '../../../client/session/outdated-items.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { type Column, NAME } from '../../../client/terminal/table.ts'

const NAMES_SHOWN = 3

const COLUMNS: readonly Column<ApiOutdatedItem>[] = [
  { title: 'PROJECT', value: ({ project }) => project, isOptional: true },
  { title: 'USED BY', value: userOf, ...NAME },
  { title: 'KIND', value: ({ kind }) => kind, isOptional: true },
  { title: 'NAME', value: ({ name }) => name, ...NAME },
  { title: 'STATE', value: ({ state }) => state, style: ({ newest }) => (newest ? 'yellow' : undefined) },
  { title: 'RUNNING', value: ({ running }) => running },
  { title: 'NEWEST', value: ({ newest }) => newest },
]

export function register(command: Command, wrap: ActionWrapper): void {
  outdatedCommand(command).action(wrap(outdated))
}

const outdatedCommand = (command: Command) =>
  withReport(command.argument('[projects...]', 'default: all'))
    .addOption(new Option('--json', 'the same as --output json').implies({ output: 'json' }))
    .option('--cached', 'use the last check instead of asking the registries')
    .addHelpText('after', '\nExamples:\n  p2p outdated\n  p2p outdated shop --json\n')

/** `p2p outdated [PROJECT...]` */
async function outdated(cli: CliContext, projects: string[], flags: FlagsOf<typeof outdatedCommand>): Promise<number> {
  const session = await connect(cli, flags)
  if (!flags.cached) await check(cli, session, projects)

  // The user may view more projects than they may check.
  const items = await outdatedItems(session, 'GET', projects, { nodes: 'true' })
  await showRows(cli, flags.output, items, COLUMNS, 'No service uses an image or a runtime')
  if (flags.output !== 'table') return 0

  const reasons = reasonLines(items)
  if (reasons.length > 0) cli.output.write(`\n${reasons.join('\n')}\n`)
  if (items.some(({ state }) => state === 'outdated'))
    cli.stderr.write(`\nTo install the newer builds: ${['p2p update', ...projects].join(' ')}\n`)
  return 0
}

/** A project that the user may only view does not keep the others from being checked. */
async function check(cli: CliContext, session: Session, projects: readonly string[]): Promise<void> {
  const selections = projects.length > 0 ? projects.map((project) => [project]) : [[]]
  for (const selection of selections) {
    try {
      await outdatedItems(session, 'POST', selection, { nodes: 'true' })
    } catch (error) {
      if (codeOf(error) !== 'P2P_RPC_ACCESS_DENIED') throw error

      const subject = ['the last check', ...selection].join(' of ')
      cli.stderr.write(`Showing ${subject}, because only an operator can start one\n`)
    }
  }
}

/** Gives each reason once, with what it applies to. */
function reasonLines(items: readonly ApiOutdatedItem[]): string[] {
  const explained = items.filter(({ reason }) => reason !== undefined)
  return Array.from(
    Map.groupBy(explained, ({ reason }) => reason),
    ([reason, group]) => {
      const names = group.slice(0, NAMES_SHOWN).map((item) => `${item.name} of ${userOf(item)}`)
      const more = group.length > NAMES_SHOWN ? ` and ${group.length - NAMES_SHOWN} more` : ''
      return plain(`${names.join(', ')}${more}: ${reason}`)
    },
  )
}

function userOf({ service, node_id: nodeId }: ApiOutdatedItem): string {
  return service ?? `node ${nodeId}`
}
