import { type Command, InvalidArgumentError } from '@commander-js/extra-typings'
import { LIMIT_RANGES } from '../../../base/services/bounds.ts'
import { amountText, type Resource, RESOURCES } from '../../../deploy/contract/project-limits.ts'
import type { CliContext } from '../../../client/context.ts'
import { type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { connect } from '../../../client/session/connect.ts'
import { show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'

function limitOf(resource: Resource): (text: string) => number | 'none' {
  const { min, max } = LIMIT_RANGES[resource]
  const [pattern, kind] = resource === 'cpus' ? [/^\d*\.?\d+$/, 'a number'] : [/^\d+$/, 'an integer']
  return (text) => {
    if (text === 'none') return text
    if (pattern.test(text) && Number(text) >= min && Number(text) <= max) return Number(text)
    throw new InvalidArgumentError(`Expected ${kind} from ${min} to ${max}, without a unit, or "none".`)
  }
}

export const limitCommand = (command: Command) =>
  withOutput(subcommand(command, 'limit <project>', "Show a project's use and limits, or change them"))
    .option('--memory <MB>', 'memory of all its instances, or "none"', limitOf('memoryMb'))
    .option('--cpus <cores>', 'CPU cores of all its instances, or "none"', limitOf('cpus'))
    .option('--instances <count>', 'number of instances, or "none"', limitOf('instances'))
    .option('--disk <MB>', 'size of its data, or "none"', limitOf('diskMb'))
    .addHelpText(
      'after',
      `
Only an admin can change limits. Those that you leave out are kept. Previews count towards their project.

Examples:
  p2p projects limit shop
  p2p projects limit shop --memory 1024 --instances 6
  p2p projects limit shop --memory none
`,
    )

/** `p2p projects limit PROJECT` */
export async function limit(cli: CliContext, project: string, flags: FlagsOf<typeof limitCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const params = { project }
  const given = { memory_mb: flags.memory, cpus: flags.cpus, instances: flags.instances, disk_mb: flags.disk }
  const changes = Object.entries(given).filter(([, value]) => value !== undefined)
  const body = Object.fromEntries(changes.map(([field, value]) => [field, value === 'none' ? null : value]))
  const status = await (changes.length > 0
    ? session.call('POST /api/projects/{project}/limits', { params, body })
    : session.call('GET /api/projects/{project}/limits', { params }))
  const { use, limits, over, notes } = status
  const text = (resource: Resource, amount: number | undefined): string | undefined =>
    resource === 'instances' || amount === undefined ? amount?.toString() : amountText(resource, amount)
  await show(cli, flags.output, status, () =>
    table(cli, RESOURCES, [
      { title: 'RESOURCE', value: ({ title }) => title },
      {
        title: 'USE',
        value: ({ resource, field }) => text(resource, use[field]),
        style: ({ field }) => ((use[field] ?? 0) > (limits[field] ?? Infinity) ? 'red' : undefined),
      },
      { title: 'LIMIT', value: ({ resource, field }) => text(resource, limits[field]) ?? 'none' },
    ]),
  )
  const effect = `${changes.length > 0 ? 'Nothing was stopped. ' : ''}Changes that would increase the excess are refused`
  for (const line of [...over, ...(over.length > 0 ? [effect] : []), ...notes]) cli.stderr.write(`${plain(line)}\n`)
}
