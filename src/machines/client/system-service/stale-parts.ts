import { readFile } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { compare, valid } from 'semver'
import { tryParseJson } from '../../../base/json/parse-json.ts'
import type { StalePart } from '../../../base/system/stale-part.ts'
import { commandLine } from '../../../client/run-tool.ts'
import { configurationOfUnit, outdatedSettings, SERVICE_NAME, UNIT_REVISION } from './systemd-unit.ts'

const UNIT = `${SERVICE_NAME}.service`
/** The first one hides the second. */
const UNIT_FILES = [`/etc/systemd/system/${UNIT}`, `/usr/lib/systemd/system/${UNIT}`]
const DEBIAN_FOLDER = '/usr/lib/p2p-core/lib/p2p-core'
const RESTARTS = "This restarts the node's programs and containers"

/** What a running node knows about its installation. */
export interface Installation {
  /** The version that the node runs. */
  running: string
  /** The version that was installed when the node process started. */
  installedAtStart: string
  /** The installation that started the node, as it is on disk now. */
  installed: { folder: string; version: string }
  /** The version of the Debian package, if the machine has it. */
  debianVersion: string | undefined
  /** Set if the node is the system service. `revision` is that of the unit with which it was started. */
  unit: { file: string; text: string; revision: string | undefined } | undefined
}

/** Compares the running release with the installed command and the unit. Never rejects. */
export async function findStaleParts(
  known: Pick<Installation, 'running' | 'installedAtStart'> & { folder: string; unitRevision: string | undefined },
): Promise<StalePart[]> {
  const { folder, unitRevision: revision, ...versions } = known
  const isService = (await read('/proc/self/cgroup'))?.split(/[/\n]/).includes(UNIT)
  let unit: Installation['unit']
  for (const file of isService ? UNIT_FILES : []) {
    const text = await read(file)
    if (text !== undefined) unit ??= { file, text, revision }
  }
  const installed = { folder, version: (await versionIn(folder)) ?? known.installedAtStart }
  return staleParts({ ...versions, installed, debianVersion: await versionIn(DEBIAN_FOLDER), unit })
}

export function staleParts(installation: Installation): StalePart[] {
  const { running, installedAtStart, installed, debianVersion, unit } = installation
  const configuration = unit && configurationOfUnit(unit.text)
  const install = (p2p: string): string =>
    commandLine(['sudo', p2p, 'service', 'install', '--config', configuration ?? 'FILE'])
  if (unit && installed.folder !== DEBIAN_FOLDER && debianVersion && compare(debianVersion, running) > 0) {
    const detail = `${unit.file} starts the installation in ${installed.folder}, and hides the unit of the newer Debian package, ${debianVersion}`
    return [{ part: 'unit', detail, remedy: `run: ${install('/usr/bin/p2p')}. ${RESTARTS}` }]
  }
  if (installed.version !== running && installed.version !== installedAtStart) {
    const detail = `It runs ${running}, but ${installed.version} has been installed since it started`
    return [{ part: 'release', detail, remedy: unit ? 'run: sudo p2p service reload' : 'reload or restart the node' }]
  }
  const order = compare(installed.version, running)
  const versions = `It runs ${running}, but the installed CLI is ${installed.version}`
  const update = updateCommand(installed.folder, running)
  // After a downgrade, the command writes a newer unit than this release knows.
  if (order > 0)
    return [
      {
        part: 'command',
        detail: versions,
        remedy: `run: ${update}. Or return the node to ${installed.version} with p2p upgrade`,
      },
    ]
  const parts: StalePart[] = order < 0 ? [{ part: 'command', detail: versions, remedy: `run: ${update}` }] : []
  // A unit that the user has written is the user's to maintain.
  if (!unit || configuration === undefined) return parts
  const outdated = outdatedSettings(unit.text)
  // An older command would write its old unit again.
  const run = order < 0 ? `run: ${update} &&` : 'run:'
  if (outdated.length > 0) {
    const detail = `${unit.file} differs from the unit of ${running} in ${outdated.join(', ')}`
    parts.push({ part: 'unit', detail, remedy: `${run} ${install(commandOf(installed.folder))}. ${RESTARTS}` })
  } else if (unit.revision !== UNIT_REVISION) {
    const detail = `${unit.file} has changed since the service started`
    const remedy = `run: sudo systemctl daemon-reload && sudo systemctl restart ${SERVICE_NAME}. ${RESTARTS}`
    parts.push({ part: 'unit', detail, remedy })
  }
  return parts
}

/** Returns the directory that an archive or the join command has created, if `folder` is part of one. */
function archiveRoot(folder: string): string | undefined {
  const root = dirname(dirname(folder))
  return basename(root) === 'p2p-core' && folder === join(root, 'lib', 'p2p-core') ? root : undefined
}

/** Names the command by its path where that is known, because the machine may have several. */
function commandOf(folder: string): string {
  if (folder === DEBIAN_FOLDER) return '/usr/bin/p2p'
  const root = archiveRoot(folder)
  return root === undefined ? 'p2p' : join(root, 'bin', 'p2p')
}

function updateCommand(folder: string, version: string): string {
  if (folder === DEBIAN_FOLDER)
    return `sudo apt install ./p2p-core_${version}_${process.arch === 'x64' ? 'amd64' : process.arch}.deb`
  const root = archiveRoot(folder)
  if (root === undefined) return `npm install --global ./p2p-core-${version}.tgz`
  return commandLine(['sudo', 'tar', '-xzf', `p2p-core-${version}-linux-${process.arch}.tar.gz`, '-C', dirname(root)])
}

async function versionIn(folder: string): Promise<string | undefined> {
  const about = tryParseJson((await read(join(folder, 'package.json'))) ?? '') as { version?: string } | undefined
  return valid(about?.version) ?? undefined
}

function read(path: string): Promise<string | undefined> {
  return readFile(path, 'utf8').catch(() => undefined)
}
