import { startChild } from '../../platform/os/index.ts'

type Environment = Readonly<Record<string, string | undefined>>

/** Returns the command that opens a URL in the user's browser, or undefined if there is no browser (servers, SSH, CI). */
export function browserCommand(platform: NodeJS.Platform, environment: Environment): string[] | undefined {
  const { CI, SSH_CONNECTION, BROWSER, DISPLAY, WAYLAND_DISPLAY } = environment
  if (CI || SSH_CONNECTION || BROWSER === 'none') return undefined
  if (platform === 'darwin') return ['open']
  if (platform === 'win32') return ['rundll32', 'url.dll,FileProtocolHandler']
  return DISPLAY || WAYLAND_DISPLAY ? ['xdg-open'] : undefined
}

/** Opens a URL in the user's browser, if there is one. Failures are ignored because the URL is also printed. */
export function openBrowser(address: string, platform: NodeJS.Platform, environment: Environment): void {
  const [command, ...args] = browserCommand(platform, environment) ?? []
  if (command === undefined) return
  const child = startChild(command, [...args, address], { stdio: 'ignore', detached: true, env: { ...environment } })
  child.unref()
}
