import { messageOf } from '../../base/errors.ts'
import { systemCode } from '../../base/system/system-errors.ts'
import { runChild } from '../../platform/os/index.ts'
import { refusalError } from './errors.ts'

/** Earlier versions fail to return ranges above 4 MiB through the JSON interface. */
const OLDEST_VERSION = '3.4.23'
/** Earlier versions can leave an outdated member list in the database. 3.6 relies on that list, and then mistakes voting members for learners. */
export const OLDEST_COMPATIBLE_WITH_3_6 = '3.5.26'
const DOWNLOADS_URL = 'https://github.com/etcd-io/etcd/releases'
const INSTALL = `Install it (apt install etcd-server or, on Ubuntu 22.04, from ${DOWNLOADS_URL}), or set etcd_path`

export interface EtcdProgram {
  /** A path, or a name to look up on the PATH. */
  path: string
  version: string
}

/**
 * Finds the etcd program and checks its version.
 * @param etcdPath the `etcd_path` key
 * @throws {StorageError} P2P_CLUSTER_REFUSED
 */
export async function findEtcd(etcdPath: string | undefined): Promise<EtcdProgram> {
  if (process.platform === 'win32') {
    throw refusalError('A node on Windows cannot run etcd. Choose a Linux or macOS machine, or set etcd_endpoints')
  }
  const path = etcdPath ?? 'etcd'
  const { stdout } = await runChild(path, ['--version'], { env: etcdEnvironment(), timeout: 20_000 }).catch(
    (error: unknown) => {
      const place = path.includes('/') ? `at ${path}` : 'on the PATH'
      if (systemCode(error) === 'ENOENT') throw refusalError(`etcd was not found ${place}. ${INSTALL}`)
      throw refusalError(`Cannot run etcd ${place}: ${messageOf(error).trim().split('\n').at(-1)}. ${INSTALL}`)
    },
  )
  const version = /^etcd Version: (\d+\.\d+\.\d+)/m.exec(stdout)?.[1]
  if (version === undefined) throw refusalError(`${path} is not etcd: "--version" printed no etcd version. ${INSTALL}`)
  const problem = versionProblem(version, [])
  if (problem !== undefined) throw refusalError(problem)
  return { path, version }
}

/** Explains why a member with `version` cannot join members with `clusterVersions`. Returns undefined if it can. */
export function versionProblem(version: string, clusterVersions: readonly string[]): string | undefined {
  if (compareVersions(version, OLDEST_VERSION) < 0) {
    return `etcd ${version} is too old. Install ${OLDEST_VERSION} or later: if your distribution has no such package, as on Ubuntu 22.04, copy etcd from a 3.5 archive at ${DOWNLOADS_URL} to /usr/local/bin`
  }
  // An etcd cluster runs at the minor version of its oldest member, and accepts only that version and the next.
  const [oldest] = clusterVersions.toSorted(compareVersions)
  if (oldest === undefined) return undefined
  const [major = 0, minor = 0] = partsOf(oldest)
  const isAccepted = [minor, minor + 1].some((one) => version.startsWith(`${major}.${one}.`))
  if (!isAccepted) {
    return `etcd ${version} cannot join members that run ${oldest}. Install ${major}.${minor} or ${major}.${minor + 1}`
  }
  const clash = clusterVersions.find((other) => isUnsafeMix(version, other) || isUnsafeMix(other, version))
  if (clash === undefined) return undefined
  return `etcd ${version} cannot join members that run ${clash}. Install the same minor version on all of them, or upgrade those on 3.5 to ${OLDEST_COMPATIBLE_WITH_3_6} or later`
}

function isUnsafeMix(older: string, newer: string): boolean {
  return compareVersions(older, OLDEST_COMPATIBLE_WITH_3_6) < 0 && compareVersions(newer, '3.6.0') >= 0
}

export function compareVersions(a: string, b: string): number {
  const others = partsOf(b)
  return partsOf(a).reduce((order, part, index) => order || part - (others[index] ?? 0), 0)
}

/** The node's environment is not passed on: it may contain passwords, and etcd reads every `ETCD_*` variable as a flag. */
export function etcdEnvironment(): NodeJS.ProcessEnv {
  // etcd 3.4 refuses to start on arm64 without this variable.
  return { PATH: process.env['PATH'], ...(process.arch === 'arm64' && { ETCD_UNSUPPORTED_ARCH: 'arm64' }) }
}

function partsOf(version: string): number[] {
  return version.split('.', 3).map((part) => Number.parseInt(part, 10))
}
