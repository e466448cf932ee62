import type { Command } from '@commander-js/extra-typings'
import type { ApiHostFindings } from '../../../api/types.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { show } from '../../../client/terminal/show.ts'
import { plain, styler } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'

type CheckedHost = ApiHostFindings & { host: string }

export function register(command: Command, wrap: ActionWrapper): void {
  checkHostsCommand(command).action(wrap(checkHosts))
}

const checkHostsCommand = (command: Command) =>
  withOutput(subcommand(command, 'check [host]', 'Check that a host is reachable by clients (default: all hosts)'))

/** `p2p hosts check [HOST]`. @returns 1 if any check fails */
async function checkHosts(
  cli: CliContext,
  name: string | undefined,
  flags: FlagsOf<typeof checkHostsCommand>,
): Promise<number> {
  const session = await connect(cli, flags)
  const names = name === undefined ? (await session.call('GET /api/hosts')).hosts.map((each) => each.host) : [name]
  const checked: CheckedHost[] = []
  // Checked sequentially, because each check contacts other machines.
  for (const each of names) {
    checked.push({ host: each, ...(await session.call('GET /api/hosts/{host}/check', { params: { host: each } })) })
  }
  await show(cli, flags.output, checked, () => checked.map((each) => report(cli, each)).join('\n'))
  if (names.length === 0) cli.stderr.write('No hosts. Add one with "p2p hosts set NAME --service SERVICE"\n')
  return checked.every(({ findings }) => findings.every((finding) => finding.is_fine)) ? 0 : 1
}

function report(cli: CliContext, { host: name, findings }: CheckedHost): string {
  const style = styler(cli.output, cli.environment)
  const lines = findings.map(({ is_fine: isOk, text, remedy }) => {
    const mark = isOk ? style('green', 'ok       ') : style('red', 'PROBLEM  ')
    return `${mark}${plain(text)}\n${remedy === undefined ? '' : `         ${plain(remedy)}\n`}`
  })
  return `${plain(name)}\n${lines.join('')}`
}
