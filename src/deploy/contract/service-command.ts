import { z } from 'zod'
import { SCHEMA_DOCS } from '../../base/json/schema-docs.ts'
import { SCRIPT } from '../../runtime/contract/script.ts'
import { COMMAND_SECONDS_MAX, COMMAND_SIGNALS } from '../../base/services/bounds.ts'

const COMMAND_SECONDS = 3_600
const WORDS_MAX = 256
const WORD_LENGTH_MAX = 32_768

/** A user's command and its timeout. */
export const SERVICE_COMMAND = z.strictObject({
  command: z.array(z.string().max(WORD_LENGTH_MAX)).min(1).max(WORDS_MAX).register(SCHEMA_DOCS, {
    description:
      "The program (as in a manifest's `exec.command`) and its arguments. They are not interpreted by a shell",
  }),
  script: SCRIPT.optional().register(SCHEMA_DOCS, {
    description:
      "A script that runs with the SDK, as the service. `command` is then the script's name and its arguments. It cannot have a terminal",
  }),
  timeout_seconds: z.int().min(1).max(COMMAND_SECONDS_MAX).default(COMMAND_SECONDS).register(SCHEMA_DOCS, {
    description: 'The command is killed after this many seconds',
  }),
  attach: z
    .strictObject({
      input: z.boolean().register(SCHEMA_DOCS, { description: 'Whether the command receives standard input' }),
      terminal: z
        .strictObject({
          columns: z.int().min(1).max(10_000),
          rows: z.int().min(1).max(10_000),
          type: z
            .string()
            .regex(/^[\w.+-]{1,64}$/)
            .register(SCHEMA_DOCS, { description: 'Value of the TERM variable' }),
        })
        .optional()
        .register(SCHEMA_DOCS, { description: 'Runs the command in a terminal of this size' }),
    })
    .optional()
    .register(SCHEMA_DOCS, {
      description: 'Set this to send input or signals. The response then starts with `run`, the ID of the command',
    }),
})

export type ServiceCommand = z.infer<typeof SERVICE_COMMAND>

/** One item of the response stream: base64 output as it is produced, and finally the exit code. An empty item is a heartbeat. */
export const COMMAND_EVENT = z.object({
  run: z.string().optional().register(SCHEMA_DOCS, { description: 'ID of the command, if `attach` was set' }),
  node: z
    .string()
    .optional()
    .register(SCHEMA_DOCS, { description: 'Node that runs the command; sent together with `run`' }),
  stdout: z.string().optional(),
  stderr: z.string().optional(),
  exit_code: z
    .int()
    .optional()
    .register(SCHEMA_DOCS, { description: 'Exit code, or 128 plus the signal number if killed by a signal' }),
})

export type CommandEvent = z.infer<typeof COMMAND_EVENT>

/** Maximum size of one input chunk. */
export const INPUT_PART_BYTES_MAX = 512 * 1024

/** Input or a signal for a running command. */
export const COMMAND_INPUT = z.strictObject({
  run: z.string().regex(/^[\da-f]{32}$/),
  offset: z.int().min(0),
  /** Base64. */
  data: z
    .string()
    .max(Math.ceil(INPUT_PART_BYTES_MAX / 3) * 4)
    .optional(),
  is_last: z.boolean().optional(),
  signal: z.enum(COMMAND_SIGNALS).optional(),
})

export type CommandInput = z.infer<typeof COMMAND_INPUT>

export const COMMAND_INPUT_ACK = z.object({
  offset: z.int().register(SCHEMA_DOCS, {
    description:
      'Number of bytes accepted so far. Send the next chunk from this offset. The offset does not advance while the command is not reading its input',
  }),
  is_closed: z.boolean().optional().register(SCHEMA_DOCS, { description: 'Set once the command has closed its input' }),
})

export type CommandInputAck = z.infer<typeof COMMAND_INPUT_ACK>

export const DATA_DIRECTIONS = ['export', 'import'] as const
export type DataDirection = (typeof DATA_DIRECTIONS)[number]

/** Exit codes of a data export or import. After `failed` nothing has changed; after `notRunning` the data was transferred. `unknown` is either. */
export const TRANSFER_EXIT = { done: 0, failed: 1, notRunning: 2, unknown: 3 } as const
