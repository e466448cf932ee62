import { stat } from 'node:fs/promises'
import { join } from 'node:path'
import type { DockerUpdate } from '../base/system/docker-update.ts'
import { cutText } from '../base/text/cut-text.ts'
import { tryChild } from './os/index.ts'

/** The packages that templates/install/setup.sh holds back. apt takes these as regular expressions. */
const HELD_PACKAGES = ['^docker[.]io$', '^docker-ce$', '^containerd', '^moby-']
/** A machine with none of these has no Docker from apt. */
const ENGINE_PACKAGES = ['docker.io', 'docker-ce', 'moby-engine']
/** apt's answer changes only with these. */
const APT_FILES = ['var/lib/dpkg/status', 'var/lib/apt/lists', 'etc/apt/preferences', 'etc/apt/preferences.d']
const APT_MS_MAX = 60_000
const FAILURE_CHARACTERS_MAX = 200
/** The reports that pass before a failure is retried, which is about ten minutes. */
const CALLS_BEFORE_RETRY = 150

/**
 * Returns a function that finds a pending update of Docker in the package lists that the machine has. Asking apt takes a second of CPU, so
 * the answer is reused until apt's files change. The function returns undefined if there is nothing to update, and never rejects.
 * @param root the root of the file system. `environment` must point apt to the same one
 */
export function watchDockerPackages(root = '/', environment = process.env): () => Promise<DockerUpdate | undefined> {
  const changedMs = async (path: string): Promise<number> =>
    (await stat(join(root, path)).catch(() => undefined))?.ctimeMs ?? 0

  let known: { stamp: string; update: DockerUpdate | undefined; uses: number } | undefined
  let running: Promise<DockerUpdate | undefined> | undefined

  const check = async (): Promise<DockerUpdate | undefined> => {
    const engines = await Promise.all(ENGINE_PACKAGES.map((name) => changedMs(`var/lib/dpkg/info/${name}.list`)))
    if (!engines.some((timeMs) => timeMs > 0)) return undefined

    const stamp = (await Promise.all(APT_FILES.map(changedMs))).join()
    const isRetryDue = known?.update?.failure !== undefined && known.uses >= CALLS_BEFORE_RETRY
    if (known?.stamp !== stamp || isRetryDue) known = { stamp, update: await askApt(environment), uses: 0 }

    known.uses += 1
    return known.update
  }
  return () => (running ??= check().finally(() => (running = undefined)))
}

async function askApt({ PATH, APT_CONFIG }: NodeJS.ProcessEnv): Promise<DockerUpdate | undefined> {
  const options = { env: { PATH, APT_CONFIG, LC_ALL: 'C' }, timeout: APT_MS_MAX }
  const { error, stdout, stderr } = await tryChild('apt-cache', ['policy', ...HELD_PACKAGES], options)
  if (error) {
    const reason = /^E: (.*)/m.exec(stderr)?.[1] ?? `it ended with ${error.code ?? 'a signal'}`
    return { packages: [], failure: cutText(`apt-cache failed: ${reason}`, FAILURE_CHARACTERS_MAX) }
  }

  const packages = Array.from(
    stdout.matchAll(/^(\S+):\n +Installed: (\S+)\n +Candidate: (\S+)$/gm),
    ([, name = '', installed = '', available = '']) => ({ name, installed, available }),
  )
  const pending = packages.filter(
    ({ installed, available }) => installed !== available && installed !== '(none)' && available !== '(none)',
  )
  return pending.length > 0 ? { packages: pending } : undefined
}
