import type { Command } from '@commander-js/extra-typings'
import { usageError } from '../../../base/errors.ts'
import { isMaskable, MASKED_CHARACTERS_MIN } from '../../../base/secrets/secret-forms.ts'
import { confirm } from '../../../client/confirm.ts'
import type { CliContext } from '../../../client/context.ts'
import { type ActionWrapper, descriptorOption, type FlagsOf, subcommand, withOutput } from '../../../client/options.ts'
import { actorName } from '../../../base/text/actor-name.ts'
import { relativeTime } from '../../../base/text/relative-time.ts'
import { showRows } from '../../../client/terminal/show.ts'
import { plain } from '../../../client/terminal/style.ts'
import { askSecret } from '../../../client/prompt.ts'
import { withoutFinalNewline } from '../../../base/text/variables.ts'
import { readExactSecret } from '../../../client/read-secret.ts'
import { connect } from '../../../client/session/connect.ts'
import { registerImport } from './secrets-import.ts'

export function register(command: Command, wrap: ActionWrapper): void {
  listSecretsCommand(command).action(wrap(listSecrets))
  setSecretCommand(command).action(wrap(setSecret))
  registerImport(command, wrap)
  deleteSecretCommand(command).action(wrap(deleteSecret))
  command.addHelpText(
    'after',
    `
Values are never passed as arguments, which other users can see in the process list.
A new value always counts as intended: once the services have accepted it, it is never undone automatically.

Examples:
  p2p secrets set shop/db                        prompt for the value
  p2p secrets set shop/tls-key < key.pem
  p2p secrets import shop .env                   store shop/NAME for each line
  p2p deploy ./shop --secret db_password=shop/db
`,
  )
}

const listSecretsCommand = (command: Command) =>
  withOutput(subcommand(command, 'list', 'List secrets and the services that use them (never shows values)'))

/** `p2p secrets list` */
async function listSecrets(cli: CliContext, flags: FlagsOf<typeof listSecretsCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const { secrets } = await session.call('GET /api/secrets')
  await showRows(
    cli,
    flags.output,
    secrets,
    [
      { title: 'SECRET', value: (secret) => secret.name },
      { title: 'VERSION', value: (secret) => secret.version, align: 'right' },
      { title: 'UPDATED', value: (secret) => relativeTime(secret.updated_at_ms, cli.wallMs()) },
      { title: 'BY', value: (secret) => actorName(secret.by) },
      { title: 'USED BY', value: (secret) => secret.used_by.join(', ') || undefined },
    ],
    'No secrets. Create one with "p2p secrets set NAME"',
  )
}

const setSecretCommand = (command: Command) =>
  subcommand(command, 'set <name>', 'Create or update a secret from a prompt or stdin')
    .addOption(descriptorOption('--value-fd <descriptor>', 'read the value from this open file descriptor'))
    .option('--keep-newline', 'keep the final newline of piped input, which an SSH key needs')

/** `p2p secrets set NAME`: the value comes from a prompt, the standard input or a file descriptor, never from an argument. */
async function setSecret(cli: CliContext, name: string, flags: FlagsOf<typeof setSecretCommand>): Promise<void> {
  const session = await connect(cli, flags)
  const value = await secretValueOf(cli, flags.valueFd, flags.keepNewline)
  const secret = await session.call('PUT /api/secrets/{name}', { params: { name }, body: { value } })
  if (!isMaskable(value)) {
    cli.stderr.write(
      `Warning: the value is shorter than ${MASKED_CHARACTERS_MIN} characters, so it is not masked in logs and errors\n`,
    )
  }
  for (const warning of secret.warnings ?? []) cli.stderr.write(`Warning: ${plain(warning)}\n`)
  const users = secret.used_by.map(plain).join(', ')
  const more =
    users === '' || secret.is_unchanged ? '' : `; rolling out to ${users}. For the result, run: p2p operations`
  cli.stderr.write(
    `${secret.is_unchanged ? 'Unchanged' : 'Set'}: ${plain(secret.name)}, version ${secret.version}${more}\n`,
  )
}

const deleteSecretCommand = (command: Command) =>
  subcommand(command, 'delete <name>', 'Delete a secret that no service uses').option(
    '-y, --yes',
    'skip the confirmation prompt',
  )

/** `p2p secrets delete NAME` */
async function deleteSecret(cli: CliContext, name: string, flags: FlagsOf<typeof deleteSecretCommand>): Promise<void> {
  if (!flags.yes) await confirm(cli, `Secret ${name} will be permanently deleted. Continue?`)
  const session = await connect(cli, flags)
  await session.call('DELETE /api/secrets/{name}', { params: { name } })
  cli.stderr.write(`Deleted: ${plain(name)}\n`)
}

export async function secretValueOf(
  cli: CliContext,
  descriptor: number | undefined,
  keepsNewline = false,
): Promise<string> {
  const isTyped = descriptor === undefined && cli.input.isTTY
  if (isTyped && keepsNewline) throw usageError('--keep-newline applies only to piped input. Append: < FILE')

  const exact = isTyped ? await askSecret(cli, 'Secret value') : await readExactSecret(cli, descriptor, '--value-fd')
  const value = withoutFinalNewline(exact)
  if (value === '') throw usageError('The value is empty; nothing was changed')
  if (keepsNewline) return exact

  if (value !== exact && value.includes('\n'))
    cli.stderr.write(
      'Note: the final newline is dropped. If the value needs it, use: p2p secrets set NAME --keep-newline\n',
    )
  return value
}
