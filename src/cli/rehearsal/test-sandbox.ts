import { realpathSync } from 'node:fs'
import { delimiter, dirname, isAbsolute, join } from 'node:path'
import { usageError } from '../../base/errors.ts'
import { isWithin } from '../../base/system/is-within.ts'
import type { CliContext } from '../../client/context.ts'
import { DEFAULT_PROFILE, profileFiles } from '../../client/session/sign-in/login-file.ts'
import { folderSandbox, passesThrough, servicePath, systemTools } from '../../runtime/index.ts'

/** Any other variable may hold a secret. */
const INHERITED = /^(LANG|LANGUAGE|LC_[A-Z]+|TZ|USER|LOGNAME|JAVA_HOME)$/
/** Browsers and interpreters that a project's packages download into the home folder. */
const DOWNLOADS = ['.cache/puppeteer', '.local/share/uv/python']
/** The settings of agents' clients. They may hold tokens, and say how `p2p mcp` is started. */
const CLIENT_SETTINGS = ['.mcp.json', '.claude', '.cursor', '.codex', '.vscode']
const WAY_OUT = 'To run it with all your rights, the user can add --no-test-sandbox to the arguments of p2p mcp'

interface TestSandbox {
  prefix: string[]
  environment: Record<string, string | undefined>
}

/**
 * Confines an agent's test to the root folder. See docs/adr/0106-agents-rehearse.md.
 * @throws {CliError} P2P_CLI_USAGE if this computer cannot
 */
export async function testSandbox(
  cli: CliContext,
  { root, folder, certificates }: { root: string; folder: string; certificates: string },
): Promise<TestSandbox> {
  const { environment, homeDirectory: home } = cli
  const tools = await systemTools()
  const { bwrap, sandboxFailure } = tools
  if (bwrap === undefined) {
    const cause = sandboxFailure?.reason ?? 'only Linux has one'
    throw usageError(`The test was not run, because it needs a sandbox, and ${cause}. ${WAY_OUT}`)
  }
  if (isWithin(realOf(home), root))
    throw usageError(
      `The test was not run, because ${root} contains the home folder. Start p2p mcp in the app's folder`,
    )

  const path = servicePath(environment.PATH)
  const browsers =
    environment.PLAYWRIGHT_BROWSERS_PATH || join(environment.XDG_CACHE_HOME || join(home, '.cache'), 'ms-playwright')
  const confinement = {
    root,
    cwd: folder,
    home,
    path,
    read: [certificates, ...DOWNLOADS.map((each) => join(home, each)), ...(browsers.startsWith('/') ? [browsers] : [])],
    // Git runs its hooks, and the programs that its settings name, as the user.
    locked: [join(root, '.git')],
    hidden: [dirname(profileFiles(cli, DEFAULT_PROFILE).login), ...CLIENT_SETTINGS.map((each) => join(root, each))],
  }

  const inherited = Object.entries(environment).filter(([name]) => INHERITED.test(name))
  return {
    prefix: await folderSandbox(confinement, { ...tools, bwrap }),
    environment: { ...Object.fromEntries(inherited), PATH: path, HOME: home, PLAYWRIGHT_BROWSERS_PATH: browsers },
  }
}

/** Returns the search path without the folders in which a test could leave a program, such as `git`, for this process to run. */
export function trustedSearchPath(
  { environment, homeDirectory, platform, trustsTests }: CliContext,
  root: string,
): string | undefined {
  const hasSandboxedTests = platform === 'linux' && !trustsTests && !isWithin(realOf(homeDirectory), root)
  if (!hasSandboxedTests) return undefined

  const isTrusted = (folder: string): boolean => isAbsolute(folder) && !passesThrough(folder, root)
  return environment.PATH?.split(delimiter).filter(isTrusted).join(delimiter)
}

function realOf(path: string): string {
  try {
    return realpathSync.native(path)
  } catch {
    return path
  }
}
