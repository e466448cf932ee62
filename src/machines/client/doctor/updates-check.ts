import { existsSync } from 'node:fs'
import { tryChild } from '../../../platform/os/index.ts'
import { type DoctorFinding, ok, skippedFinding, warning } from './finding.ts'

const CHECK = 'Security updates'
const TIMER = 'apt-daily-upgrade.timer'
const OPTIONS = { timeout: 10_000 }

interface UpdateFacts {
  /** The output of `apt-config dump`. */
  settings: string
  isInstalled: boolean
  isTimerActive: boolean
  hasDocker: boolean
}

/** Checks that this machine installs its security updates, and that they stop no service. */
export async function checkSecurityUpdates(): Promise<DoctorFinding> {
  const { error, stdout: settings } = await tryChild('apt-config', ['dump'], OPTIONS)
  if (error) return skippedFinding(CHECK, 'unknown, because this machine has no working apt-config')

  const timer = await tryChild('systemctl', ['is-active', '--quiet', TIMER], OPTIONS)
  return judgeSecurityUpdates({
    settings,
    isInstalled: existsSync('/usr/bin/unattended-upgrade'),
    isTimerActive: !timer.error,
    hasDocker: existsSync('/run/docker.sock'),
  })
}

export function judgeSecurityUpdates({ settings, isInstalled, isTimerActive, hasDocker }: UpdateFacts): DoctorFinding {
  const has = (key: string, value: string): boolean => new RegExp(`^${key} "(${value})";`, 'im').test(settings)
  const intervals = ['APT::Periodic::Unattended-Upgrade', 'APT::Periodic::Update-Package-Lists']

  const disabled = ['APT::Periodic::Enable', ...intervals].find((key) => has(key, '0'))
  if (disabled)
    return warning(
      CHECK,
      `off, because ${disabled} is 0`,
      'unless something else installs them, set it to 1 in /etc/apt/apt.conf.d, and run p2p setup',
    )
  if (!isInstalled) return warning(CHECK, 'off, because unattended-upgrades is not installed', 'run p2p setup')
  if (!intervals.every((key) => has(key, '.+')))
    return warning(CHECK, 'off, because apt does not schedule them', 'run p2p setup')
  if (!isTimerActive)
    return warning(CHECK, `off, because ${TIMER} is not active`, `sudo systemctl enable --now ${TIMER}`)
  if (!has('Unattended-Upgrade::(Origins-Pattern|Allowed-Origins)::', '.+'))
    return warning(
      CHECK,
      'off, because no package source is allowed',
      'restore /etc/apt/apt.conf.d/50unattended-upgrades',
    )

  if (has('Unattended-Upgrade::Automatic-Reboot', 'true|yes|on|1'))
    return warning(
      CHECK,
      'on, but they reboot the machine without draining it',
      'turn Unattended-Upgrade::Automatic-Reboot off, and use p2p nodes reboot',
    )
  if (!hasDocker) return ok(CHECK, 'installed automatically')
  if (!has('Unattended-Upgrade::Package-Blacklist::', '.*docker.*'))
    return warning(
      CHECK,
      'on, but an update of Docker may restart every container',
      'run p2p setup, or add Docker to Unattended-Upgrade::Package-Blacklist',
    )
  return ok(CHECK, "installed automatically, except Docker's, which you install on a drained node")
}
