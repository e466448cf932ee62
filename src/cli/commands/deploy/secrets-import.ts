import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { isMaskable, MASKED_CHARACTERS_MIN } from '../../../base/secrets/secret-forms.ts'
import type { CliContext } from '../../../client/context.ts'
import { readEnvFile } from '../../../project-file/service/env-file.ts'
import { type ActionWrapper, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { connect } from '../../../client/session/connect.ts'
import { parseEnvFile } from '../../../base/text/env-file.ts'

/** The node sets these, so a service cannot take them from a secret. */
const RESERVED = /^(?:PORT|HOST|P2P_.*)$/

export function registerImport(command: Command, wrap: ActionWrapper): void {
  importCommand(command).action(wrap(importSecrets))
}

const importCommand = (command: Command) =>
  withOutput(
    subcommand(
      command,
      'import <project> <file>',
      'Store each variable of an env file as the secret PROJECT/NAME ("-" reads stdin)',
    ).option('--compose', 'expand $NAME and $$ with Docker Compose, for a Compose file that is deployed on push'),
  )

/** `p2p secrets import PROJECT FILE` */
async function importSecrets(
  cli: CliContext,
  project: string,
  file: string,
  flags: FlagsOf<typeof importCommand>,
): Promise<void> {
  const say = (line: string): void => void cli.stderr.write(`${plain(line)}\n`)
  const prefix = `${project.replace(/\/$/, '')}/`
  const values = await valuesOf(cli, file, flags.compose === true, say)
  const session = await connect(cli, flags)
  const body = { secrets: [...values].map(([name, value]) => ({ name: prefix + name, value })) }
  const { secrets } = await session.call('PUT /api/secrets', { body })
  await showRows(
    cli,
    flags.output,
    secrets,
    [
      { title: 'SECRET', value: (secret) => secret.name },
      {
        title: 'RESULT',
        value: (secret) => (secret.is_unchanged ? 'unchanged' : secret.is_new ? 'created' : 'updated'),
      },
      { title: 'VERSION', value: (secret) => secret.version, align: 'right' },
      { title: 'USED BY', value: (secret) => secret.used_by.join(', ') || undefined },
    ],
    'No secrets',
  )
  for (const warning of secrets.flatMap(({ warnings = [] }) => warnings)) say(`Warning: ${warning}`)
  const short = [...values].flatMap(([name, value]) => (isMaskable(value) ? [] : name))
  if (short.length > 0)
    say(
      `Warning: values shorter than ${MASKED_CHARACTERS_MIN} characters are not masked in logs and errors: ${short.join(', ')}`,
    )
  const users = new Set(secrets.flatMap((secret) => (secret.is_unchanged ? [] : secret.used_by)))
  if (users.size > 0) say(`Rolling out to ${[...users].join(', ')}`)
  if (flags.compose) return say('The next push applies them. To deploy now, run: p2p repos deploy PROJECT')
  const unused = secrets
    .flatMap((secret) => (secret.used_by.length > 0 ? [] : secret.name.slice(prefix.length)))
    .filter((name) => !RESERVED.test(name))
  if (unused.length === 0) return
  say(
    'To pass them to a service as variables, add this to the service in p2p.yaml. Settings that are not secret belong under "env":',
  )
  for (const line of ['secrets:', ...unused.map((name) => `  ${name}: ${name}`)]) cli.stderr.write(`    ${line}\n`)
}

/** Reads the variables that have a value, and reports each line that does not count as it is written. */
async function valuesOf(
  cli: CliContext,
  file: string,
  isForCompose: boolean,
  say: (line: string) => void,
): Promise<Map<string, string>> {
  if (isForCompose && file === '-') throw usageError('--compose needs a file. Name one, such as .env')
  const place = file === '-' ? 'stdin' : file
  const variables = parseEnvFile(await readEnvFile(cli, file === '-' ? undefined : file, place), place)
  const byName = Map.groupBy(variables, (variable) => variable.name)
  const withDollar = [...byName].flatMap(([name, all]) => (all.at(-1)?.value.includes('$') ? name : []))
  const expanded =
    isForCompose && withDollar.length > 0
      ? await (await import('../../../project-file/compose/compose-file.ts')).readDotEnv(cli, file, withDollar)
      : {}
  const values = new Map<string, string>()
  for (const [name, all] of byName) {
    const { value: written, line } = all.at(-1) as (typeof all)[number]
    const value = expanded[name] ?? written
    const overridden = all.find((each) => each.value !== written)
    if (overridden) say(`${name}: ${place}:${line} overrides ${place}:${overridden.line}`)
    if (!isForCompose && /\$(\{\w|[A-Za-z_$])/.test(value))
      say(`Warning: ${place}:${line}: ${name} is stored as written, because $ is not expanded without --compose`)
    if (value === '') say(`${place}:${line}: skipped ${name}, because a secret cannot be empty`)
    else values.set(name, value)
  }
  if (values.size > 0) return values
  throw usageError(`${place} contains no variable with a value; nothing was changed`)
}
