/** A command in a remedy that the dashboard has a page or a button for. */
export interface AdvisedCommand {
  verb: (typeof WITH_NAME)[number] | (typeof WITHOUT_NAME)[number]
  /** Empty if the command names nothing. */
  name: string
  flags: Record<string, string>
  /** Only for `undo`. */
  revision?: number
}

const WITH_NAME = [
  'logs',
  'why',
  'services',
  'history',
  'rollback',
  'undo',
  'start',
  'backups run',
  'data keep',
  'hosts pause',
  'repos log',
  'repos deploy',
  'repos approve',
] as const
const WITHOUT_NAME = [
  'logs',
  'why',
  'nodes',
  'coordinators',
  'gateways',
  'repos',
  'top',
  'ca',
  'tasks',
  'tasks retry --all',
  'alerts test',
] as const

const WORD = String.raw`[\w*](?:[\w./-]*\w)?`
/** A command must end its clause, so that one with further words or flags stays as it is. */
const COMMAND = new RegExp(
  `(?<run>[Rr]un:? )?p2p (?:(?<named>${WITH_NAME.join('|')}) (?<name>${WORD})|(?<plain>${WITHOUT_NAME.join('|')}))` +
    String.raw`(?:(?<=undo \S+) (?<revision>\d+))?` +
    `(?<flags>(?: --(?:node|service|host|level|grep|from|state) ${WORD}| --skip-checks)*)(?=$|[.,;](?: |$))`,
  'g',
)

/** Splits a remedy, which is worded for the CLI, into text and commands. */
export function splitAdvice(text: string): (string | AdvisedCommand)[] {
  const parts: (string | AdvisedCommand)[] = []
  let end = 0
  for (const { 0: whole, index, groups = {} } of text.matchAll(COMMAND)) {
    const { run, named, plain, name = '', flags = '', revision } = groups
    parts.push(text.slice(end, index) + (run === undefined ? '' : run.startsWith('R') ? 'Open ' : 'open '), {
      verb: (named ?? plain) as AdvisedCommand['verb'],
      name,
      ...(revision !== undefined && { revision: Number(revision) }),
      flags: Object.fromEntries(
        [...flags.matchAll(/--([\w-]+)(?: (?!--)(\S+))?/g)].map(([, flag, value = '']) => [flag, value]),
      ),
    })
    end = index + whole.length
  }
  return [...parts, text.slice(end)]
}
