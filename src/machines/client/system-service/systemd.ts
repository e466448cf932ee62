import { existsSync, readFileSync } from 'node:fs'
import { tryTool, runTool, toolLines } from '../../../client/run-tool.ts'
import type { SystemServiceManager } from './service-manager.ts'
import { configurationOfUnit, SERVICE_NAME, systemdUnit } from './systemd-unit.ts'
import { syncDirectory } from './write-durably.ts'

const UNIT = `${SERVICE_NAME}.service`
const SECRETS_FILE = '/etc/p2p/secrets.env'
const PROPERTIES = ['LoadState', 'FragmentPath', 'UnitFileState', 'ActiveState', 'MainPID', 'NRestarts', 'User']

/** The service manager on most Linux systems. */
export const systemd: SystemServiceManager = {
  name: 'systemd',
  file: `/etc/systemd/system/${UNIT}`,
  secretsFile: SECRETS_FILE,
  logCommand: `journalctl -u ${SERVICE_NAME}`,
  lastLogLines: (count) =>
    toolLines('journalctl', ['--unit', UNIT, '--lines', String(count), '--output', 'cat', '--no-pager', '--quiet']),
  // Same check as sd_booted(3).
  isHere: () => existsSync('/run/systemd/system'),
  define: (service) => systemdUnit({ ...service, environmentFile: SECRETS_FILE }),

  state() {
    const { output } = tryTool('systemctl', ['show', UNIT, `--property=${PROPERTIES.join(',')}`])
    const values = new Map(output.split('\n').map((line) => line.split(/=(.*)/s) as [string, string]))
    const file = values.get('FragmentPath')
    if (!file || !existsSync(file)) return undefined
    const pid = Number(values.get('MainPID'))
    const state = values.get('ActiveState') ?? 'unknown'
    return {
      file,
      configurationFile: configurationOfUnit(readFileSync(file, 'utf8')),
      user: values.get('User') || undefined,
      isEnabled: values.get('UnitFileState') === 'enabled',
      state,
      isRunning: state === 'active',
      pid: pid > 0 ? pid : undefined,
      restarts: Number(values.get('NRestarts')),
    }
  },

  start: () => enableAndRestart(UNIT),
  stop: () => void runTool('systemctl', ['stop', UNIT]),
  disable: () => void runTool('systemctl', ['disable', '--quiet', UNIT]),

  forget() {
    runTool('systemctl', ['daemon-reload'])
    // The result is ignored, because only a failed unit has state to reset.
    tryTool('systemctl', ['reset-failed', UNIT])
  },
}

/** Makes systemd read a unit's file again, and starts the unit now and at every boot. */
export function enableAndRestart(unit: string): void {
  runTool('systemctl', ['daemon-reload'])
  runTool('systemctl', ['enable', '--quiet', unit])
  syncDirectory('/etc/systemd/system/multi-user.target.wants')
  runTool('systemctl', ['restart', unit])
}
