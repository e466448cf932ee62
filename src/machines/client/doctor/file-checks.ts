import { constants, existsSync } from 'node:fs'
import { access, readdir, readFile, stat, statfs } from 'node:fs/promises'
import { basename, join } from 'node:path'
import { formatBytes } from '../../../base/binary/bytes.ts'
import { messageOf } from '../../../base/errors.ts'
import { systemCode } from '../../../base/system/system-errors.ts'
import type { NodeConfig } from '../../../config/index.ts'
import { holdsService, whyNoService } from '../../../runtime/index.ts'
import { type DoctorFinding, ok, problem, skippedFinding, warning } from './finding.ts'
import { findForeignFiles, nearestExisting } from '../system-service/node-files.ts'
import { commandLine } from '../../../client/run-tool.ts'

const FREE_BYTES_WARNED = 1024 ** 3
const FREE_BYTES_MIN = 100 * 1024 ** 2
const STATE_FILES = /^(vault(\.lock)?|operator\.json|host-join\.secret)$/
const STATE_FOLDERS = ['audit', 'events', 'log-spool', 'logs', 'metrics']

/** Whether this user lacks access to a parent directory. */
function isHidden(path: string): Promise<boolean> {
  return stat(path).then(
    () => false,
    (error) => systemCode(error) === 'EACCES',
  )
}

/** Checks that the state directory is writable and has enough free space. */
export async function checkStateDirectory({ stateDirectory }: NodeConfig): Promise<DoctorFinding[]> {
  const folder = nearestExisting(stateDirectory)
  const unusable = folder === stateDirectory ? await checkStateEntries(stateDirectory) : []
  return [await checkWritable(folder, stateDirectory), ...unusable, await checkDiskSpace(folder)]
}

/** Finds state files that this user cannot access. Such files are typically left behind when the node has been run as another user. */
async function checkStateEntries(stateDirectory: string): Promise<DoctorFinding[]> {
  const check = 'State directory'
  const list = async (folder: string): Promise<string[]> =>
    (await readdir(folder).catch(() => [])).map((name) => join(folder, name))
  const paths = (await list(stateDirectory)).filter((path) => STATE_FILES.test(basename(path)))
  for (const folder of STATE_FOLDERS.map((name) => join(stateDirectory, name))) {
    const facts = await stat(folder).catch(() => undefined)
    if (facts?.isDirectory() === false) return [problem(check, `${folder} is not a directory`, 'move or delete it')]
    if (facts) paths.push(folder, ...(await list(folder)))
  }
  for (const path of paths) {
    const code = await access(path, constants.R_OK | constants.W_OK).then(() => undefined, systemCode)
    // A running node may have deleted the file since it was listed.
    if (code === undefined || code === 'ENOENT') continue
    const others = commandLine(['find', ...findForeignFiles(stateDirectory, process.getuid?.() ?? 0)])
    const remedy = `run the node as the owner of that file, or run: sudo ${others} -exec chown -h "$USER" {} +`
    return [problem(check, `this user cannot read and write ${path} (${code})`, remedy)]
  }
  return []
}

async function checkWritable(folder: string, stateDirectory: string): Promise<DoctorFinding> {
  const check = 'State directory'
  const remedy = 'change its owner, or set state_directory to a directory that this user owns'
  if (!(await stat(folder)).isDirectory()) return problem(check, `${folder} is not a directory`, remedy)
  return access(folder, constants.W_OK | constants.X_OK).then(
    () => ok(check, folder === stateDirectory ? `${stateDirectory} is writable` : `${stateDirectory} can be created`),
    (error) => problem(check, `${folder} is not writable: ${messageOf(error)}`, remedy),
  )
}

async function checkDiskSpace(folder: string): Promise<DoctorFinding> {
  const { bavail, bsize, files, ffree } = await statfs(folder)
  if (files > 0 && ffree === 0)
    return problem('Disk space', `no free inodes at ${folder}`, 'delete some files; no new files can be created')
  const free = bavail * bsize
  const text = `${formatBytes(free)} free at ${folder}`
  if (free < FREE_BYTES_MIN)
    return problem('Disk space', text, 'free up disk space; the vault rejects all writes when the disk is full')
  if (free < FREE_BYTES_WARNED) return warning('Disk space', text, 'free up disk space before it runs out')
  return ok('Disk space', text)
}

/**
 * Checks that the key file and the vault exist and are private. File modes are not checked on Windows, where the ACL of the user's
 * profile protects both files.
 */
export async function checkSecrets(config: NodeConfig, platform: NodeJS.Platform): Promise<DoctorFinding[]> {
  const hasVault = existsSync(config.storagePath)
  const hasPlot = existsSync(config.plotFile)
  const findings: DoctorFinding[] = []
  if (hasPlot) findings.push(await checkPrivate('Plot', config.plotFile, platform))
  else if (hasVault) {
    const detail = `${config.plotFile} is missing, and the existing vault may need it`
    findings.push(
      warning(
        'Plot',
        detail,
        'restore the key file from a backup, or unlock the vault with --manual-password or P2P_RECOVERY_KEY',
      ),
    )
  } else findings.push(await checkNewPlot(config.plotFile))
  if (hasVault) findings.push(await checkPrivate('Vault', config.storagePath, platform))
  else if (await isHidden(config.storagePath))
    findings.push(skippedFinding('Vault', `this user cannot access ${config.storagePath}`))
  else findings.push(ok('Vault', `${config.storagePath} will be created on first start`))
  return findings
}

async function checkNewPlot(plotFile: string): Promise<DoctorFinding> {
  if (await isHidden(plotFile)) return skippedFinding('Plot', `this user cannot access ${plotFile}`)
  const { result, detail } = await checkWritable(nearestExisting(plotFile), plotFile)
  if (result === 'ok') return ok('Plot', `${plotFile} will be created on first start`)
  return problem(
    'Plot',
    `${plotFile} cannot be created: ${detail}`,
    'set plot_file to a path in a directory that this user owns',
  )
}

async function checkPrivate(check: string, path: string, platform: NodeJS.Platform): Promise<DoctorFinding> {
  const { mode, size } = await stat(path)
  const bits = (mode & 0o777).toString(8).padStart(4, '0')
  if (platform !== 'win32' && (mode & 0o077) !== 0)
    return problem(check, `${path} is accessible to other users (mode ${bits})`, `chmod 600 ${path}`)
  if (size === 0) return problem(check, `${path} is empty`, 'restore it from a backup')
  return ok(check, platform === 'win32' ? path : `${path}, mode ${bits}`)
}

/** Lists the services that the node will load, and warns about folders that it will skip. */
export async function checkServices({ servicesDirectory }: NodeConfig): Promise<DoctorFinding[]> {
  const check = 'Services'
  const entries = await readdir(servicesDirectory).catch(() => undefined)
  if (!entries)
    return [skippedFinding(check, `${servicesDirectory} does not exist, so only built-in services are loaded`)]
  const services: string[] = []
  const findings: DoctorFinding[] = []
  for (const name of entries) {
    const folder = join(servicesDirectory, name)
    const files = await readdir(folder).catch(() => undefined)
    if (!files) continue
    const textOf = (file: string) => readFile(join(folder, file), 'utf8').catch(() => undefined)
    const contents = { files, manifest: await textOf('manifest.json'), pythonMain: await textOf('main.py') }
    if (holdsService(contents)) {
      services.push(name)
      continue
    }
    const unusable = whyNoService(name, contents)
    if (unusable) findings.push(warning(check, `${folder} will be skipped: ${unusable.why}`, unusable.remedy))
  }
  return [ok(check, `${servicesDirectory}: ${services.sort().join(', ') || 'none'}`), ...findings]
}
