import { hash } from 'node:crypto'
import { homedir, tmpdir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { gt, maxSatisfying } from 'semver'
import { messageOf } from '../../src/base/errors.ts'
import type { Pin } from '../../src/base/pins.ts'
import { parseImageReference } from '../../src/builds/registry/image-reference.ts'
import { RegistryClient } from '../../src/builds/registry/registry-client.ts'
import { runChild } from '../../src/platform/os/index.ts'

export interface PinVerdict {
  state: 'current' | 'outdated' | 'wrong' | 'unknown'
  detail: string
}

const LOOKUP_MS_MAX = 120_000

/** Each registry is asked through its own client, which knows this machine's mirror. Cargo names only the newest release. */
const RELEASES: Readonly<Record<Pin['registry'], (name: string) => Promise<string[]>>> = {
  npm: async (name) => [JSON.parse(await ask('npm', 'view', name, 'versions', '--json', '--prefer-online'))].flat(2),
  crates: async (name) => (await ask('cargo', 'info', name, '--color=never')).match(/(?<=^version: )\S+/m) ?? [],
  go: async (name) => (await ask('go', 'list', '-m', '-versions', name)).match(/(?<= v)\d\S*/g) ?? [],
}

/** Never rejects. */
export async function comparePin(pin: Pin): Promise<PinVerdict> {
  const verdict = await compareVersion(pin).catch(unknown('Its releases could not be listed'))
  if (verdict.state !== 'current' || pin.image === undefined) return verdict

  return compareDigest(pin.image).catch(unknown('It is the newest release, but its image could not be checked'))
}

async function compareVersion({ version, registry, package: name, range = '*' }: Pin): Promise<PinVerdict> {
  const releases = await RELEASES[registry](name)
  const newest = maxSatisfying(releases, range)
  if (newest === null || gt(version, newest)) return { state: 'wrong', detail: `${registry} has no ${name} ${version}` }
  if (gt(newest, version)) return { state: 'outdated', detail: `${newest} is newer` }

  const beyond = maxSatisfying(releases, '*')
  return { state: 'current', detail: beyond === newest ? '' : `${beyond} is outside ${range}` }
}

async function compareDigest(image: string): Promise<PinVerdict> {
  const [name = '', pinned] = image.split('@')
  const reference = parseImageReference(name)
  const context = {
    environment: process.env,
    homeDirectory: homedir(),
    workingDirectory: process.cwd(),
    stderr: process.stderr,
    wallMs: Date.now,
    pause: (durationMs: number, signal: AbortSignal) => sleep(durationMs, undefined, { signal }),
  }
  const client = new RegistryClient(context, reference, AbortSignal.timeout(LOOKUP_MS_MAX))

  const digest = `sha256:${hash('sha256', await client.manifest(reference.version))}`
  return digest === pinned
    ? { state: 'current', detail: '' }
    : { state: 'wrong', detail: `${name} has the digest ${digest}` }
}

/** Runs outside the checkout, so that no project's settings apply. */
async function ask(command: string, ...args: string[]): Promise<string> {
  const { stdout } = await runChild(command, args, { cwd: tmpdir(), timeout: LOOKUP_MS_MAX })
  return stdout
}

function unknown(fact: string): (error: unknown) => PinVerdict {
  return (error) => ({ state: 'unknown', detail: `${fact}: ${messageOf(error).split('\n')[0]}` })
}
