import type { BackupOperation, ServiceBackups } from '../../../../src/backups/contract/service-backups.ts'

const started = (kind: BackupOperation['kind']) => async (): Promise<BackupOperation> => ({
  id: '1',
  kind,
  state: 'running',
  phase: 'waiting',
  bytes: 0,
  notes: [],
})

export const stubBackups: ServiceBackups = {
  list: () => [],
  get: (name) => ({ name, services: [name], has_data: false, format: 'files', operations: [], backups: [], group: [] }),
  set: started('set'),
  applyDefault: started('set'),
  unset: async () => {},
  run: started('backup'),
  verify: started('verify'),
  scan: started('scan'),
  changeAll: async () => ({ operations: [] }),
  startAll: async () => ({ operations: [] }),
  getDefault: () => ({ unscheduled: [], notes: [] }),
  setDefault: async (settings) => ({
    settings: settings && { ...settings, to: settings.to ?? '/backups' },
    unscheduled: [],
    notes: [],
  }),
  key: (name) => ({ repository: `/backups/${name}`, password: 'x' }),
}
