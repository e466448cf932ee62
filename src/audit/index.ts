export { ChainedAuditTrail } from './audit-trail.ts'
