export { runGateway } from './main.ts'
export { startPrivateGateway } from './private-gateway.ts'
