export { openPostgresStore } from './open-store.ts'
export { openPostgresOutbox } from './postgres-outbox.ts'
