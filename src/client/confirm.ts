import { Writable } from 'node:stream'
import { usageError } from '../base/errors.ts'
import type { CliContext } from './context.ts'

/**
 * Prompts for confirmation before an irreversible action.
 * @param flag the flag that skips the prompt, such as `--yes`
 * @throws {CliError} P2P_CLI_USAGE if the user declines or there is no terminal
 */
export async function confirm(cli: CliContext, question: string, flag = '--yes'): Promise<void> {
  if (!cli.input.isTTY) throw usageError(`${question} Cannot prompt without a terminal; use ${flag}`)
  const answer = await askText(cli, `${question} [y/N] `)
  if (!/^y(es)?$/i.test(answer.trim())) throw usageError('Aborted')
}

/** Reads one line from the terminal. It is empty at the end of the input. */
export async function askText(cli: CliContext, prompt: string): Promise<string> {
  cli.stderr.write(prompt)
  const { createInterface } = process.getBuiltinModule('node:readline/promises')
  // The terminal already echoes what the user types, so readline must not echo it again.
  const lines = createInterface({
    input: cli.input,
    output: new Writable({ write: (_chunk, _encoding, done) => done() }),
    terminal: false,
  })
  const closed = new Promise<string>((resolve) => lines.once('close', () => resolve('')))
  const answer = await Promise.race([lines.question(''), closed])
  lines.close()
  return answer
}
