import { messageOf } from '../../../base/errors.ts'
import type { CliContext } from '../../../client/context.ts'
import { plain } from '../../../client/terminal/style.ts'

const ATTEMPTS_MAX = 3

/** Repeats a question until `parse` accepts the answer. @returns undefined if the user skips it, or fails too often */
export async function askOptional(
  cli: CliContext,
  ask: () => Promise<string>,
  parse: (text: string) => string,
): Promise<string | undefined> {
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    const text = await ask()
    if (text.trim() === '') break
    try {
      return parse(text)
    } catch (error) {
      cli.stderr.write(`${plain(messageOf(error))}\n`)
    }
  }
  return undefined
}
