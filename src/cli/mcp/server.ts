/* Serves the CLI's own commands as tools of the Model Context Protocol. The limits are in the token, not here. See docs/adr/0072-agents.md. */
import { realpathSync } from 'node:fs'
import { Readable } from 'node:stream'
import { McpServer, type ServerContext } from '@modelcontextprotocol/server'
import { serveStdio } from '@modelcontextprotocol/server/stdio'
import { messageOf } from '../../base/errors.ts'
import { VERSION } from '../../base/version.ts'
import type { CliContext } from '../../client/context.ts'
import { trustedSearchPath } from '../rehearsal/test-sandbox.ts'
import { AgentPreviews } from './agent-previews.ts'
import { Answer, asUntrusted } from './answer.ts'
import { type Tool, TOOLS } from './tools.ts'

const INSTRUCTIONS = `Deploys and inspects one project on a P2P Core cluster. Work in this order: init, write a "test" for p2p.yaml, try, and fix what fails. Only after "Passed", call deploy without "preview" to propose the change, which only a user can approve.
The test signs up, writes a text and reads it back, at the address in SITE_URL and with new names on each run.
Answers may suggest a "p2p" command. Use the tool of that name, or if there is none, ask the user to run it.`

/** A plan that has changes, or a change that has become a proposal. Neither is a failure. */
const PENDING = 3
/** Clients extend their timeout with each notification, so a silent build needs some too. */
const PROGRESS_EVERY_MS = 2_000
const PROGRESS_LENGTH_MAX = 200

/** Serves one client on standard input and output, until it closes the input. @param cli from `withAgentToken` */
export async function serve(cli: CliContext): Promise<void> {
  const root = realpathSync.native(cli.workingDirectory)
  const path = trustedSearchPath(cli, root)
  if (path !== undefined) process.env['PATH'] = path
  const environment = { ...cli.environment, ...(path !== undefined && { PATH: path }) }
  const base = { ...cli, environment, root, workingDirectory: root }

  await using previews = new AgentPreviews()
  const ended = new Promise((resolve) => cli.input.once('end', resolve).once('close', resolve))
  const handle = serveStdio(
    () => {
      const server = new McpServer({ name: 'p2p', version: VERSION }, { instructions: INSTRUCTIONS })
      for (const [name, tool] of Object.entries(TOOLS)) {
        const { description, input: inputSchema, writes } = tool
        const annotations = writes ? { destructiveHint: false } : { readOnlyHint: true }
        server.registerTool(name, { description, inputSchema, annotations }, (input, { mcpReq }) =>
          call(base, previews, tool, input, mcpReq),
        )
      }
      return server
    },
    { onerror: (error) => cli.stderr.write(`error: ${messageOf(error)}\n`) },
  )
  await ended
  await handle.close()
}

async function call(
  base: CliContext,
  previews: AgentPreviews,
  tool: Tool,
  input: Record<string, unknown>,
  request: ServerContext['mcpReq'],
) {
  let progress = 0
  let message = 'Working'
  const { signal, _meta: { progressToken } = {} } = request
  const notify = (): void => {
    if (progressToken === undefined || signal.aborted) return
    const params = { progressToken, progress: ++progress, message }
    request.notify({ method: 'notifications/progress', params }).catch(() => {})
  }
  const answer = new Answer((text) => {
    message = text.trim().split('\n').at(-1)?.slice(0, PROGRESS_LENGTH_MAX).toWellFormed() || message
  })
  const cli: CliContext = {
    ...base,
    input: Readable.from([]),
    output: answer,
    stderr: answer,
    interruption: () => ({ signal, dispose() {} }),
  }
  notify()
  const timer = setInterval(notify, PROGRESS_EVERY_MS)
  const exitCode = await tool.run(cli, input, previews).catch((error: unknown) => {
    answer.write(`error: ${messageOf(error)}\n`)
    return 1
  })
  clearInterval(timer)
  const isError = exitCode !== 0 && exitCode !== PENDING
  // The CLI reports a proposal as an error, so that scripts stop. An agent would take that for something to fix.
  const text = answer.text(tool.more).replace(/^error: (.*)\n\(P2P_DEPLOY_NEEDS_APPROVAL\)$/m, '$1')
  return { content: [{ type: 'text' as const, text: tool.isTrusted ? text : asUntrusted(text) }], isError }
}
