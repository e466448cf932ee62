export const BACKUP_DEFAULTS = { cron: '0 3 * * *', 'time-zone': 'UTC', keep: '7d,4w,6m' } as const
