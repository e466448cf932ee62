/* Where each coding agent expects an MCP server and a skill, and in which format. */
import { isDeepStrictEqual } from 'node:util'
import { mergeIntoJson, parseJson } from './edit-json.ts'
import { parseToml, replaceTomlTable } from './edit-toml.ts'
import { type Table, tableAt } from './table.ts'

/** Codex gives up on a tool after a minute, but a build may take 30. */
const CODEX_TOOL_TIMEOUT_SECONDS = 1_800

/** The variables that identify a cluster. None is secret. */
export interface ClusterVariables {
  P2P_URL: string
  P2P_FALLBACK_URLS?: string
  P2P_FINGERPRINT: string
}

/** A coding agent. Its paths are relative to the app's folder. */
export interface CodingAgent {
  title: string
  configFile: string
  skillFile: string
  /** Set if the client ignores a `configFile` that has comments or trailing commas. */
  needsStrictJson?: true
  /** What the user has to confirm before the client starts a project's server. */
  consent: string
  /**
   * Adds or updates the server in the text of `configFile`, which may be empty.
   * @throws {Error} with the reason why the text cannot be edited
   */
  configure(text: string, cluster: ClusterVariables): string
}

/** The choices of `p2p mcp --setup`. */
export const CLIENTS: Readonly<Record<'claude' | 'cursor' | 'codex', CodingAgent>> = {
  claude: {
    title: 'Claude Code',
    configFile: '.mcp.json',
    skillFile: '.claude/skills/p2p/SKILL.md',
    needsStrictJson: true,
    consent: 'approve the server p2p',
    configure: (text, cluster) => configureJson(text, ['mcp'], { ...cluster, P2P_TOKEN: '${P2P_AGENT_TOKEN}' }),
  },
  cursor: {
    title: 'Cursor',
    configFile: '.cursor/mcp.json',
    skillFile: '.agents/skills/p2p/SKILL.md',
    consent: 'enable the server p2p in its settings',
    // Cursor may start a server in the user's home folder.
    configure: (text, cluster) =>
      configureJson(text, ['mcp', '--root', '${workspaceFolder}'], { ...cluster, P2P_TOKEN: '${env:P2P_AGENT_TOKEN}' }),
  },
  codex: {
    title: 'Codex',
    configFile: '.codex/config.toml',
    skillFile: '.agents/skills/p2p/SKILL.md',
    consent: 'trust the folder',
    configure: configureCodex,
  },
}

/** These clients may pass on their whole environment, so `env` has to override the user's own P2P_TOKEN. */
function configureJson(text: string, args: string[], env: Table): string {
  const newline = newlineOf(text)
  const source = text.trim() === '' ? `{}${newline}` : text
  const current = tableAt(parseJson(source), ['mcpServers', 'p2p'])

  const server = { ...launchKeys(current, args), env }
  return mergeIntoJson(source, { mcpServers: { p2p: server } }, newline)
}

/** Codex expands no variables, and passes on only those that `env_vars` names. */
function configureCodex(text: string, cluster: ClusterVariables): string {
  const path = ['mcp_servers', 'p2p'] as const
  const current = tableAt(parseToml(text), path)

  // P2P_TOKEN would take precedence over the agent's token.
  const { P2P_TOKEN: _token, ...env } = tableAt(current, ['env'])
  const forwarded = [current['env_vars'] ?? []].flat().filter((name) => name !== 'P2P_TOKEN')

  const server = {
    ...current,
    ...launchKeys(current, ['mcp']),
    env_vars: [...new Set([...forwarded, 'P2P_AGENT_TOKEN'])],
    tool_timeout_sec: current['tool_timeout_sec'] ?? CODEX_TOOL_TIMEOUT_SECONDS,
    env: { ...env, ...cluster },
  }
  // The parser's tables have no prototype, unlike their clones.
  if (isDeepStrictEqual(structuredClone(server), structuredClone(current))) return text
  return replaceTomlTable(text, path, server, newlineOf(text))
}

/** Keeps the user's own way of starting the server, such as npx or an absolute path. */
function launchKeys(current: Table, args: string[]): Table {
  const { command = 'p2p', args: currentArgs = ['mcp'] } = current
  return { command, args: isDeepStrictEqual(currentArgs, ['mcp']) ? args : currentArgs }
}

function newlineOf(text: string): string {
  return text.includes('\r\n') ? '\r\n' : '\n'
}
