import { type Command, Option } from '@commander-js/extra-typings'
import type { ApiAuditRecord } from '../../../api/types.ts'
import { ROWS_MAX } from '../../../base/services/bounds.ts'
import { targetText } from '../../../telemetry/contract/audit-text.ts'
import { CliError } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, countOption, type FlagsOf, withReport } from '../../../client/options.ts'
import { show, showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect, type Session } from '../../../client/session/connect.ts'
import { parseTime } from '../../../client/session/parse-time.ts'

type Flags = FlagsOf<typeof auditCommand>

const OUTCOME_STYLES: Readonly<Record<string, 'green' | 'red' | 'yellow'>> = {
  succeeded: 'green',
  failed: 'yellow',
  refused: 'red',
}

export function register(command: Command, wrap: ActionWrapper): void {
  auditCommand(command).action(wrap(audit))
}

const auditCommand = (command: Command) =>
  withReport(command)
    .option('--who <text>', 'filter by actor (substring), such as ada')
    .option('--act <text>', 'filter by action (substring), such as tokens or DELETE')
    .option(
      '--since <time>',
      'start of the range: a duration such as 2h, or a time such as 2026-01-02T03:04:05 (UTC by default)',
    )
    .addOption(countOption('--limit <count>', 'maximum number of records', 1, ROWS_MAX).default(50))
    .option('--export', 'print all matching records as JSON lines, newest first (ignores --limit)')
    .addOption(
      new Option('--verify', 'check that no record was modified, removed or inserted').conflicts([
        'who',
        'act',
        'since',
        'export',
      ]),
    )
    .addHelpText(
      'after',
      `
Each node keeps its own audit log of the actions requested through its API. Use --url
to select the node. Several coordinators also keep copies of each other's records,
which are merged by time. --verify checks only the node's own log.

Examples:
  p2p audit --since 24h --who ada
  p2p audit --act /api/tokens --output json
  p2p audit --export > audit-2026-01.jsonl
  p2p audit --verify                              exits with 78 if verification fails
`,
    )

/**
 * `p2p audit`
 * @returns 78 if `--verify` finds an integrity problem
 */
async function audit(cli: CliContext, provided: Flags): Promise<number> {
  if (provided.verify === true) return verify(cli, provided)
  // Resolve a relative `--since` only once, so that every page of an export uses the same start time.
  const flags =
    provided.since === undefined ? provided : { ...provided, since: parseTime('--since', provided.since, cli.wallMs()) }
  const session = await connect(cli, flags)
  if (flags.export === true) return exportAll(cli, session, flags)
  const records: ApiAuditRecord[] = []
  for await (const record of mergedRecords(session, flags, flags.limit)) if (records.push(record) === flags.limit) break
  const hasSeveralNodes = new Set(records.map((one) => one.node_id)).size > 1
  await showRows(
    cli,
    flags.output,
    records,
    [
      ...(hasSeveralNodes ? [{ title: 'NODE', value: (one: ApiAuditRecord) => plain(one.node_id ?? '') }] : []),
      { title: 'SEQ', value: (one) => one.seq, align: 'right' },
      { title: 'TIME', value: (one) => one.time.slice(0, 19).replace('T', ' ') },
      { title: 'ACTOR', value: (one) => plain(one.who) },
      { title: 'FROM', value: (one) => plain(one.from ?? '') },
      { title: 'ACTION', value: (one) => plain(one.act), style: () => 'cyan' },
      { title: 'TARGET', value: (one) => plain(targetText(one)) },
      {
        title: 'OUTCOME',
        value: (one) => one.outcome ?? one.phase,
        style: (one) => OUTCOME_STYLES[one.outcome ?? ''] ?? 'yellow',
      },
      { title: 'DETAIL', value: (one) => plain(one.detail ?? '') },
    ],
    'No matching records',
  )
  return 0
}

const PAGE = 1_000

/** Writes all matching records as JSON lines, newest first. Fetches one page at a time to bound memory use. */
async function exportAll(cli: CliContext, session: Session, flags: Flags): Promise<number> {
  let count = 0
  for await (const record of mergedRecords(session, flags, PAGE)) {
    cli.output.write(`${JSON.stringify(record)}\n`)
    count++
  }
  cli.stderr.write(`${count} records\n`)
  return 0
}

/** Yields the node's own records and its mirrors of other coordinators' records, newest first. Fetches `limit` records per request. */
async function* mergedRecords(
  session: Session,
  { who, act, since }: Flags,
  limit: number,
): AsyncGenerator<ApiAuditRecord> {
  const own = await session.call('GET /api/audit', { query: { limit, who, act, since } })
  const { url } = session
  const pageOf = async (mirror: string | undefined, before?: number) => {
    const { records } = await session.call('GET /api/audit', {
      query: { limit, before, copy: mirror, who, act, since },
    })
    if (session.url !== url)
      throw new CliError(
        'P2P_CLI_UNREACHABLE',
        `${url} stopped responding, so the output is incomplete. Run the command again`,
      )
    return { copy: mirror, records, isFull: records.length === limit }
  }
  const logs = [
    { copy: undefined, records: own.records, isFull: own.records.length === limit },
    ...(await Promise.all((own.copies ?? []).map((mirror) => pageOf(mirror)))),
  ]
  for (;;) {
    const log = logs.reduce((a, b) => ((b.records[0]?.time ?? '') > (a.records[0]?.time ?? '') ? b : a))
    const record = log.records.shift()
    if (!record) return
    yield record
    if (log.records.length === 0 && log.isFull && record.seq > 1) Object.assign(log, await pageOf(log.copy, record.seq))
  }
}

async function verify(cli: CliContext, flags: Flags): Promise<number> {
  const session = await connect(cli, flags)
  const verdict = await session.call('POST /api/audit/verify')
  const { records, first_seq: first, last_seq: last, problems } = verdict
  await show(cli, flags.output, verdict, () => {
    const range = first === null ? '' : ` (${first} to ${last})`
    if (problems.length === 0) return `${records} records${range}: complete, in order and unmodified\n`
    const lines = problems.map(({ file, line, problem }) => `${plain(file)}:${line}  ${plain(problem)}\n`)
    return `${records} records${range}. Verification failed:\n${lines.join('')}`
  })
  return problems.length === 0 ? 0 : 78
}
