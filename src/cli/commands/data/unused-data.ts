import type { Command } from '@commander-js/extra-typings'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { DeployError } from '../../../base/errors.ts'
import { DATA_CHANGE_MS_MAX, DATA_LIST_MS_MAX } from '../../../data/contract/time-limits.ts'
import type { UnusedDirectory } from '../../../data/contract/unused-data.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withReport } from '../../../client/options.ts'
import { plural } from '../../../base/text/plural.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { show, table } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'

/** No real ID looks like this, because each ends with a key. */
const ALL_SET_ASIDE = 'all-set-aside'

/** The coordinator's own time limit must pass first, because its error says more. */
const MARGIN_MS = 10_000

/** Adds the parts of `p2p data` that manage unused data. */
export function registerUnusedData(command: Command, wrap: ActionWrapper): void {
  listCommand(command).action(wrap(listUnused))
  restoreCommand(command).action(wrap(restoreUnused))
  deleteCommand(command).action(wrap(deleteUnused))
}

const listCommand = (command: Command) => withReport(command.argument('[service]'))
const dataCommand = (command: Command, name: string, description: string) =>
  subcommand(command, name, description).arguments('<service> <id>').option('-y, --yes', 'skip the confirmation prompt')
const restoreCommand = (command: Command) =>
  dataCommand(
    command,
    'restore',
    'Run a service on one of its unused data directories, keeping its current data',
  ).option('--from <id>', 'node to leave, if the service is on several nodes and the unused data is on another')
const deleteCommand = (command: Command) =>
  dataCommand(
    command,
    'delete',
    `Permanently delete an unused data directory. The ID ${ALL_SET_ASIDE} deletes all the files that instances have left outside their volumes`,
  )

function unusedDataOf(session: Session, service: string | undefined) {
  const query = service === undefined ? {} : { service }
  return session.call('GET /api/data', { query, timeoutMs: DATA_LIST_MS_MAX + MARGIN_MS })
}

/** `p2p data [SERVICE]` */
async function listUnused(
  cli: CliContext,
  service: string | undefined,
  flags: FlagsOf<typeof listCommand>,
): Promise<void> {
  const listed = await unusedDataOf(await connect(cli, flags), service)
  const expiry = {
    title: 'EXPIRES',
    value: ({ expires_ms: expiresMs }: UnusedDirectory) =>
      expiresMs === undefined ? 'never' : relativeTime(expiresMs, cli.wallMs()),
  }
  const written = { title: 'FILES', value: (unused: UnusedDirectory) => unused.written?.join(', ') }
  await show(cli, flags.output, listed, () =>
    listed.copies.length === 0
      ? `No unused data${service === undefined ? '' : ` of ${plain(service)}`} was found\n`
      : table(cli, listed.copies, [
          { title: 'SERVICE', value: (unused) => unused.service },
          { title: 'ID', value: (unused) => unused.id },
          { title: 'NODE', value: (unused) => unused.node_id },
          { title: 'SIZE', value: sizeText },
          { title: 'MODIFIED', value: (unused) => relativeTime(unused.modified_ms, cli.wallMs()) },
          { title: 'KIND', value: (unused) => unused.kind },
          ...(listed.copies.some((unused) => unused.expires_ms !== undefined) ? [expiry] : []),
          ...(listed.copies.some((unused) => unused.written) ? [written] : []),
          { title: 'PATH', value: (unused) => unused.path },
        ]),
  )
  for (const { node_id: node, reason } of listed.silent_nodes)
    cli.stderr.write(`The unused data on ${plain(node)} is unknown: ${plain(reason)}\n`)
}

/** `p2p data restore SERVICE ID` */
async function restoreUnused(
  cli: CliContext,
  service: string,
  id: string,
  { from, ...flags }: FlagsOf<typeof restoreCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  if (!flags.yes) {
    const unused = await describeData(cli, session, service, id)
    await confirm(cli, `${plain(service)} will restart with ${unused}. Its current data is kept. Continue?`)
  }
  await session.call('POST /api/data/{service}/{id}/restore', {
    params: { service, id },
    body: from === undefined ? {} : { from },
    timeoutMs: DATA_CHANGE_MS_MAX + MARGIN_MS,
  })
  const name = plain(service)
  cli.stderr.write(
    `Restored ${plain(id)}. Check the services with: p2p services\nAny data that it used before is kept. See: p2p data ${name}\n`,
  )
}

/** `p2p data delete SERVICE ID` */
async function deleteUnused(
  cli: CliContext,
  service: string,
  id: string,
  flags: FlagsOf<typeof deleteCommand>,
): Promise<void> {
  const session = await connect(cli, flags)
  if (id === ALL_SET_ASIDE) return deleteSetAside(cli, session, service, flags)

  if (!flags.yes) await confirm(cli, `Permanently delete ${await describeData(cli, session, service, id)}?`)
  await deleteOne(cli, session, service, id)
}

async function deleteSetAside(
  cli: CliContext,
  session: Session,
  service: string,
  flags: FlagsOf<typeof deleteCommand>,
): Promise<void> {
  const { copies: directories, silent_nodes: silent } = await unusedDataOf(session, service)
  for (const { node_id: node, reason } of silent) cli.stderr.write(plain(`warning: skipping ${node}: ${reason}`) + '\n')

  const sets = directories.filter((unused) => unused.service === service && unused.written !== undefined)
  if (sets.length === 0)
    throw new DeployError('P2P_DEPLOY_REFUSED', `${service} has no files that are set aside`, { service })

  const size = formatBytes(sets.reduce((sum, set) => sum + (set.size_bytes ?? 0), 0))
  const question = `Permanently delete the files that ${plural(sets.length, 'instance')} of ${service} left outside their volumes (${size})?`
  if (!flags.yes) await confirm(cli, question)
  for (const { id } of sets) await deleteOne(cli, session, service, id)
}

async function deleteOne(cli: CliContext, session: Session, service: string, id: string): Promise<void> {
  await session.call('DELETE /api/data/{service}/{id}', {
    params: { service, id },
    timeoutMs: DATA_CHANGE_MS_MAX + MARGIN_MS,
  })
  cli.stderr.write(`Deleted ${plain(id)}\n`)
}

async function describeData(cli: CliContext, session: Session, service: string, id: string): Promise<string> {
  const { copies: directories, silent_nodes: silent } = await unusedDataOf(session, service)
  const unused = directories.find((each) => each.id === id)
  if (unused) {
    const modified = relativeTime(unused.modified_ms, cli.wallMs())
    return plain(`the data in ${unused.path} on ${unused.node_id} (${sizeText(unused)}, modified ${modified})`)
  }
  const reason = silent.find(({ node_id: node }) => node === id.slice(0, id.lastIndexOf('-')))?.reason
  const message = reason ?? `${service} has no unused data ${id}. List the unused data with: p2p data ${service}`
  throw new DeployError('P2P_DEPLOY_REFUSED', message, { service })
}

function sizeText({ size_bytes: sizeBytes }: UnusedDirectory): string {
  return sizeBytes === null ? 'unknown size' : formatBytes(sizeBytes)
}
