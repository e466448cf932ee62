import { chmodSync, existsSync, mkdirSync, readFileSync, realpathSync, statSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { messageOf, usageError } from '../../../base/errors.ts'
import { blankJsonComments } from '../../../base/text/json-comments.ts'
import { decodeUtf8 } from '../../../base/text/text-encoding.ts'
import type { CliContext } from '../../../client/context.ts'
import { packageRoot } from '../../../client/package-root.ts'
import { writePrivate } from '../../../client/session/sign-in/login-file.ts'
import { CREATE_AGENT_TOKEN } from '../agent-token.ts'
import type { CodingAgent, ClusterVariables } from './clients.ts'

const BYTE_ORDER_MARK = '\uFEFF'

type SetupContext = Pick<CliContext, 'workingDirectory' | 'stderr'>

/**
 * Adds the server to a client's configuration in the current folder, and installs the skill.
 * @throws {CliError} P2P_CLI_USAGE if a file cannot be read, understood or written
 */
export function setUpClient(cli: SetupContext, client: CodingAgent, cluster: ClusterVariables): void {
  writeConfig(cli, client, cluster)
  writeSkill(cli, client)

  cli.stderr.write(`
Next:
  1. Allow previews, unless "p2p previews" says that they are: p2p previews allow PROJECT
  2. Create a token, unless you have one: ${CREATE_AGENT_TOKEN}
  3. Set the environment variable P2P_AGENT_TOKEN to it.
  4. Start ${client.title} from that shell in this folder, and ${client.consent}.
`)
}

/** Returns the instructions that teach an agent to use the tools. */
export function skillText(): string {
  return readFileSync(join(packageRoot(), 'templates/agent/SKILL.md'), 'utf8')
}

function writeConfig(cli: SetupContext, client: CodingAgent, cluster: ClusterVariables): void {
  const { configFile } = client
  const before = readText(cli, configFile)
  const mark = before.startsWith(BYTE_ORDER_MARK) ? BYTE_ORDER_MARK : ''

  let after: string
  try {
    after = mark + client.configure(before.slice(mark.length), cluster)
  } catch (error) {
    throw usageError(
      `Cannot add the server to ${configFile}: ${messageOf(error)}. Correct that, and run this command again`,
    )
  }

  if (after === before) cli.stderr.write(`${configFile} is up to date\n`)
  else writeText(cli, configFile, after)

  if (client.needsStrictJson && blankJsonComments(after) !== after)
    cli.stderr.write(
      `Warning: ${client.title} ignores ${configFile}, because it has comments or trailing commas. Remove them\n`,
    )
}

/** A skill that differs may have the user's own instructions. */
function writeSkill(cli: SetupContext, { skillFile }: CodingAgent): void {
  const skill = skillText()
  const before = readText(cli, skillFile).replaceAll('\r\n', '\n')

  if (before === '') writeText(cli, skillFile, skill)
  else if (before === skill) cli.stderr.write(`${skillFile} is up to date\n`)
  else
    cli.stderr.write(
      `Kept ${skillFile}, which differs from this release's. To replace it, delete it and run this command again\n`,
    )
}

/** A missing file counts as empty. */
function readText(cli: SetupContext, file: string): string {
  const path = join(cli.workingDirectory, file)
  if (!existsSync(path)) return ''

  let bytes: Buffer
  try {
    bytes = readFileSync(path)
  } catch (error) {
    throw usageError(`Cannot read ${file}: ${messageOf(error)}. Make it a file that you can read`)
  }

  try {
    decodeUtf8(bytes)
  } catch (error) {
    throw usageError(`Cannot read ${file}: ${messageOf(error)}`)
  }
  // This keeps a byte order mark, which is written back.
  return bytes.toString()
}

/** Writes atomically. An existing file keeps its permissions, and a symbolic link stays one. */
function writeText(cli: SetupContext, file: string, text: string): void {
  const path = join(cli.workingDirectory, file)
  const exists = existsSync(path)
  try {
    const target = exists ? realpathSync(path) : path
    const mode = exists ? statSync(target).mode : 0o644

    mkdirSync(dirname(target), { recursive: true })
    writePrivate(target, text, `${target}.${process.pid}.new`)
    chmodSync(target, mode)
  } catch (error) {
    throw usageError(`Cannot write ${file}: ${messageOf(error)}. Check that its folder is writable`)
  }
  cli.stderr.write(`${exists ? 'Updated' : 'Wrote'} ${file}\n`)
}
