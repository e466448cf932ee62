import { type Command, InvalidArgumentError } from '@commander-js/extra-typings'
import type { ApiPreview, ApiPreviewSettings } from '../../../api/types.ts'
import { relativeTime, spanText } from '../../../base/text/relative-time.ts'
import { parseDuration } from '../../../config/duration.ts'
import { previewPrefixOf } from '../../../pushes/contract/previews.ts'
import { commitText } from '../../../deploy/contract/source.ts'
import { confirm } from '../../../client/confirm.ts'
import { defaultHost } from '../../../base/net/default-host.ts'
import type { CliContext } from '../../../client/context.ts'
import { previewNameFrom } from '../../../project-file/project/preview.ts'
import {
  type ActionWrapper,
  collectList,
  type FlagsOf,
  subcommand,
  wholeNumber,
  withReport,
} from '../../../client/options.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { followPreview } from '../../../client/session/follow/follow-preview.ts'
import { INTERRUPTED } from '../../../client/session/follow/follow-rollout.ts'

/** How long `remove` waits once the removal is held up, as by a node that is offline. */
const HELD_UP_MS_MAX = 12_000

export function register(command: Command, wrap: ActionWrapper): void {
  listCommand(command).action(wrap(list))
  allowCommand(command).action(wrap(allow))
  disallowCommand(command).action(wrap(disallow))
  removeCommand(command).action(wrap(remove))
}

const listCommand = (command: Command) =>
  withReport(command).addHelpText(
    'after',
    `
Examples:
  p2p previews allow shop --hosts '*.shop.example'
  p2p deploy --preview new-cart
  p2p previews remove shop new-cart
`,
  )

/** `p2p previews` */
async function list(cli: CliContext, flags: FlagsOf<typeof listCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { previews, settings } = await session.call('GET /api/previews')
  await showRows(
    cli,
    flags.output,
    previews,
    [
      { title: 'PROJECT', value: ({ project }) => project },
      { title: 'PREVIEW', value: ({ name }) => name },
      { title: 'STATE', value: ({ state }) => state, style: ({ state }) => (state === 'failed' ? 'red' : undefined) },
      { title: 'HOSTS', value: ({ hosts }) => hosts.join(', ') || undefined },
      { title: 'BRANCH', value: ({ branch }) => branch, isOptional: true },
      { title: 'COMMIT', value: ({ source }) => commitText(source), isOptional: true },
      {
        title: 'EXPIRES',
        value: (preview) =>
          preview.is_rehearsal ? 'with its command' : relativeTime(preview.expires_at_ms, cli.wallMs()),
      },
    ],
    settings.length > 0
      ? 'No previews. Deploy one with "p2p deploy --preview NAME"'
      : 'No previews. Allow them with "p2p previews allow PROJECT --hosts PATTERN"',
  )
  if (flags.output !== 'table') return
  const problems = previews.flatMap(({ runs_as: name, problem }) => (problem ? `${name}: ${problem}` : []))
  for (const line of [...problems, ...settings.map(settingsText)]) cli.stderr.write(`${plain(line)}\n`)
}

function settingsText({
  project,
  hosts,
  is_public: isPublic,
  max,
  expire_ms: expireMs,
  seed,
  instances,
  memory_mb: memoryMb,
  without_sandbox: withoutSandbox,
}: ApiPreviewSettings): string {
  const parts = [
    `up to ${max}`,
    hosts.length === 0 ? 'without hosts' : `at ${hosts.join(' and ')} ${isPublic ? 'for everyone' : 'behind a login'}`,
    ...(instances
      ? [`with at most ${instances} ${instances === 1 ? 'instance' : 'instances'} of ${memoryMb} MB per service`]
      : []),
    `removed ${spanText(expireMs)} after their last deploy`,
    ...(seed === undefined ? [] : [`seeded from the latest backup of ${seed}`]),
    ...(withoutSandbox ? ['even without a sandbox'] : []),
  ]
  return `Previews of ${project} are allowed: ${parts.join(', ')}`
}

function lifetime(text: string): number {
  const ms = parseDuration(text)
  if (ms === undefined) throw new InvalidArgumentError('Expected a duration such as 12h or 7d.')
  return ms
}

const allowCommand = (command: Command) =>
  subcommand(command, 'allow <project>', 'Allow previews of a project, or replace their settings')
    .option('--hosts <patterns>', "hostnames that they may have, such as '*.shop.example' (repeatable)", collectList)
    .option('--public', 'let visitors in without a login')
    .option('--max <count>', 'maximum number of previews (default: 10)', wholeNumber(1, 100))
    .option('--instances <count>', 'maximum instances of each service (default: 1)', wholeNumber(1, 100))
    .option('--memory <MB>', 'maximum memory of each instance (default: 1024)', wholeNumber(16, 1_048_576))
    .option('--expire <duration>', 'remove a preview this long after its last deploy (default: 7d)', lifetime)
    .option('--seed <project>', "fill a new preview with the data of this project's latest backup")
    .option('--without-sandbox', "run them even if a node has no sandbox, so that their code can read that node's keys")

/** `p2p previews allow PROJECT` */
async function allow(cli: CliContext, project: string, flags: FlagsOf<typeof allowCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const before = await session.call('GET /api/previews')
  const { hosts = [], max, expire, seed, instances, memory } = flags
  const body = {
    hosts,
    is_public: flags.public,
    max,
    expire_ms: expire,
    seed,
    instances,
    memory_mb: memory,
    without_sandbox: flags.withoutSandbox,
  }
  const settings = await session.call('PUT /api/previews/{project}', { params: { project }, body })
  const exposed = [`the secrets under ${previewPrefixOf(project)}/`, ...(seed ? [`the data of ${seed}`] : [])]
  cli.stderr.write(`${plain(settingsText(settings))}\n`)
  const domain = hosts.length === 0 ? (await session.call('GET /api/hosts')).default_domain : undefined
  if (domain !== undefined) {
    const pattern = plain(defaultHost(domain, project, 'preview').replace('.', '-*.'))
    cli.stderr.write(
      `To use the default domain, add --hosts '${pattern}', and give previews the host "${pattern.replace('*', '{preview}')}"\n`,
    )
  }
  const wasPublic = before.settings.find((each) => each.project === project)?.is_public
  if (flags.public && !wasPublic && before.previews.some((each) => each.project === project))
    cli.stderr.write('Existing previews keep their login. To open one, run: p2p hosts set HOST --login none\n')
  cli.stderr.write(`Whoever can deploy a preview can read ${plain(exposed.join(' and '))}\n`)
}

const disallowCommand = (command: Command) =>
  subcommand(command, 'disallow <project>', "Refuse further deploys of a project's previews")

/** `p2p previews disallow PROJECT` */
async function disallow(cli: CliContext, project: string, flags: FlagsOf<typeof disallowCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { previews } = await session.call('GET /api/previews')
  await session.call('DELETE /api/previews/{project}', { params: { project } })
  const left = previews.flatMap((each) => (each.project === project && each.state !== 'removing' ? each.name : []))
  const rest = left.length > 0 ? `. These stay until they are removed or expire: ${left.join(', ')}` : ''
  cli.stderr.write(`${plain(`Previews of ${project} are no longer allowed${rest}`)}\n`)
}

const removeCommand = (command: Command) =>
  subcommand(command, 'remove <project> <name>', 'Delete a preview with its data, secrets and hosts')
    .option('-y, --yes', 'skip the confirmation prompt of a terminal')
    .option('--if-exists', 'succeed if there is no such preview')

/** `p2p previews remove PROJECT NAME` */
async function remove(
  cli: CliContext,
  project: string,
  text: string,
  flags: FlagsOf<typeof removeCommand>,
): Promise<number> {
  const name = await previewNameFrom(cli, project, text, flags)
  const session = await connect(cli, flags)
  const { previews } = await session.call('GET /api/previews')
  if (flags.ifExists && !previews.some((each) => each.project === project && each.name === name)) {
    cli.stderr.write(`${plain(project)} has no preview ${name}\n`)
    return 0
  }
  if (cli.input.isTTY && !flags.yes) await confirm(cli, `This deletes the data of the preview ${name}. Continue?`)
  const removed = await session.call('DELETE /api/previews/{project}/{name}', { params: { project, name } })
  let heldUpAtMs: number | undefined
  const isHeldUp = ({ problem }: ApiPreview): boolean =>
    problem !== undefined && cli.wallMs() - (heldUpAtMs ??= cli.wallMs()) > HELD_UP_MS_MAX
  const last = await followPreview(cli, session, removed.runs_as, (now) => now.state !== 'removing' || isHeldUp(now))
  if (last === 'interrupted') return INTERRUPTED
  const result =
    last !== 'gone' && last.state === 'removing'
      ? `The removal continues in the background, because it has to wait: ${last.problem}`
      : `Removed: ${removed.runs_as}, with its data, secrets and hosts`
  cli.stderr.write(`${plain(result)}\n`)
  return 0
}
