import { readdir, readFile, stat } from 'node:fs/promises'
import { release, uptime } from 'node:os'
import { join } from 'node:path'

/** Returns the ID that Linux gives each boot. */
export function bootId(): Promise<string | undefined> {
  return readFile('/proc/sys/kernel/random/boot_id', 'utf8').then(
    (text) => text.trim(),
    () => undefined,
  )
}

/**
 * Whether an installed update needs a reboot. Debian writes `/run/reboot-required` only with unattended-upgrades, so a kernel that was installed
 * since the boot counts too, unless the running kernel is not from `/boot`, as in a container.
 */
export async function needsReboot(root = '/'): Promise<boolean> {
  const changedMs = async (path: string): Promise<number> =>
    (await stat(join(root, path)).catch(() => undefined))?.ctimeMs ?? 0
  if ((await changedMs('run/reboot-required')) > 0) return true
  const names = await readdir(join(root, 'boot')).catch((): string[] => [])
  const running = `vmlinuz-${release()}`
  if (!names.includes(running)) return false
  const others = names.filter((name) => name.startsWith('vmlinuz-') && name !== running)
  const bootMs = Date.now() - uptime() * 1_000
  return (await Promise.all(others.map((name) => changedMs(`boot/${name}`)))).some((timeMs) => timeMs > bootMs)
}
