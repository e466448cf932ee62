import { Readable, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { cutText } from '../../base/text/cut-text.ts'
import { SecretMask } from '../../base/secrets/secret-mask.ts'
import type { WriteChunk } from '../../base/binary/bytes.ts'
import { shellCommand } from '../../platform/os/index.ts'
import { CHILDREN_FIRST, type HostCommand, type ServiceHost, type ServiceSpec } from '../../runtime/index.ts'
import { UNLOGGED_CHARACTERS_MAX } from '../../backups/contract/service-backups.ts'

const ERROR_CHARACTERS_MAX = 64 * 1_024
const SHOWN = { linesMax: 3, charactersMax: 1_000 }

const OUTPUT_BYTES_MAX = 16 * 1_024 * 1_024

export type ScriptFacts = Partial<Record<string, string>>

export interface ServiceScript {
  /** Begins the error message, as in `The dump command`. */
  title: string
  line: string
  env: Readonly<Record<string, string>>
  input?: AsyncIterable<Uint8Array> | Iterable<Uint8Array>
  output?: WriteChunk
  signal: AbortSignal
}

/** Runs a script in the environment of one service, or of its temporary server. */
export type ScriptRunner = (script: Omit<ServiceScript, 'env'> & Partial<Pick<ServiceScript, 'env'>>) => Promise<void>

/** Returns what a script prints. */
export async function outputOf(
  run: ScriptRunner,
  script: Parameters<ScriptRunner>[0],
  encoding?: 'latin1',
): Promise<string> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  const output: WriteChunk = async (chunk) => {
    bytes += chunk.length
    if (bytes > OUTPUT_BYTES_MAX) throw new Error(`${script.title} printed too much`)
    chunks.push(chunk)
  }
  await run({ ...script, output })
  return Buffer.concat(chunks).toString(encoding)
}

/** Returns the NAME=VALUE lines that a script prints. The first line with a name counts, except that `tables` and `unlogged` add up. */
export async function factsOf(run: ScriptRunner, script: Parameters<ScriptRunner>[0]): Promise<ScriptFacts> {
  const facts: ScriptFacts = {}
  for (const [, name = '', value = ''] of (await outputOf(run, script)).matchAll(/^(\w+)=(.*)$/gm)) {
    const earlier = facts[name]
    if (name === 'tables') facts[name] = String(Number(earlier ?? 0) + Number(value))
    else if (name === 'unlogged')
      facts[name] = cutText(earlier ? `${earlier}, ${value}` : value, UNLOGGED_CHARACTERS_MAX)
    else facts[name] ??= value
  }
  return facts
}

/** Runs a dump or load command. Resolves only if the command succeeded, and all of its input and output was passed on. */
export async function runScript(
  run: (command: HostCommand) => ReturnType<ServiceHost['runCommand']>,
  { secrets }: Pick<ServiceSpec, 'secrets'>,
  { title, line, env, input, output, signal }: ServiceScript,
): Promise<void> {
  const failed = new AbortController()
  const streams: Promise<void>[] = []
  const follow = (step: Promise<void>): void => void streams.push(step.catch((error: unknown) => failed.abort(error)))
  let errors = ''
  let isInputUnread = false
  const copyOutput = async (stdout: Readable): Promise<void> => {
    for await (const chunk of stdout) await output?.(chunk as Buffer)
  }
  // The command is killed before its input closes, so that it cannot take part of a backup for all of it.
  async function* checkedInput(): AsyncGenerator<Uint8Array> {
    try {
      yield* input ?? []
    } catch (error) {
      if (!isInputUnread) failed.abort(error)
    }
    failed.signal.throwIfAborted()
  }
  const copyInput = (stdin: Writable): Promise<void> => {
    const onClosed = (): void => void (isInputUnread ||= !stdin.writableEnded)
    stdin.on('error', onClosed).once('close', onClosed)
    return pipeline(Readable.from(checkedInput(), { objectMode: false }), stdin).catch(onClosed)
  }
  const { code, signal: killedBy } = await run({
    ...shellCommand(line),
    env: { ...env, [CHILDREN_FIRST]: '1' },
    signal: AbortSignal.any([signal, failed.signal]),
    takeOutput(stdout, stderr) {
      follow(copyOutput(stdout))
      stderr.on('data', (chunk: Buffer) => (errors = (errors + chunk.toString()).slice(-ERROR_CHARACTERS_MAX)))
    },
    takeInput: input && ((stdin) => follow(copyInput(stdin))),
  })
  if (code === 0) await Promise.all(streams)
  failed.signal.throwIfAborted()
  if (code === 0 && !isInputUnread) return
  if (code === 0) throw new Error(`${title} exited before it had read the whole backup`)
  const all = new SecretMask(Object.values(secrets)).text(errors).trim().split('\n')
  // A database follows its error with details and the failed statement.
  const errorAt = all.findLastIndex((each) => /\bERROR\b/.test(each))
  const lines = errorAt < 0 ? all.slice(-SHOWN.linesMax) : all.slice(errorAt, errorAt + SHOWN.linesMax)
  const said = cutText(lines.join(' ').replace(/\.$/, ''), SHOWN.charactersMax)
  throw new Error(
    `${title} ${code === null ? `was killed by ${killedBy}` : `exited with code ${code}`}${said && `: ${said}`}`,
  )
}
