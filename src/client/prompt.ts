import { CliError, usageError } from '../base/errors.ts'
import type { CliContext } from './context.ts'

const LENGTH_MAX = 1_024

/**
 * Prompts for a secret without echoing it.
 * @throws {CliError} P2P_CLI_USAGE if there is no terminal; P2P_CLI_CANCELLED on Ctrl-C or Ctrl-D
 */
export async function askSecret(cli: CliContext, question: string): Promise<string> {
  const { input, stderr } = cli
  if (!input.isTTY || !input.setRawMode) {
    throw usageError('Cannot prompt for a password without a terminal. Use --password-fd N or P2P_PASSWORD')
  }
  stderr.write(`${question}: `)
  input.setRawMode(true)
  try {
    return await readTypedLine(input)
  } finally {
    input.setRawMode(false)
    input.pause()
    stderr.write('\n')
  }
}

/**
 * Prompts twice for a new secret, since a typo would lock the user out.
 * @throws {CliError} like {@link askSecret}; P2P_CLI_USAGE if the entries differ
 */
export async function askNewSecret(cli: CliContext, question: string): Promise<string> {
  const first = await askSecret(cli, question)
  if ((await askSecret(cli, `${question} (again)`)) === first) return first
  throw usageError('The passwords do not match; nothing was changed')
}

/** Reads characters until Enter. In raw mode we have to handle Backspace ourselves. */
function readTypedLine(input: NodeJS.ReadableStream): Promise<string> {
  return new Promise((resolve, reject) => {
    const characters: string[] = []
    const finish = (settle: () => void): void => {
      input.off('data', onData)
      input.off('end', onEnd)
      settle()
    }
    const cancel = (): void => finish(() => reject(new CliError('P2P_CLI_CANCELLED', 'Cancelled')))
    const onEnd = cancel
    const onData = (chunk: string | Buffer): void => {
      for (const character of chunk.toString()) {
        if (character === '\r' || character === '\n') return finish(() => resolve(characters.join('')))
        if (character === '\u0003' || character === '\u0004') return cancel()
        if (character === '\u007F' || character === '\b') characters.pop()
        else if (characters.length < LENGTH_MAX) characters.push(character)
      }
    }
    input.on('data', onData)
    input.on('end', onEnd)
    input.resume()
  })
}
