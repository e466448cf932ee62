import { registerControl } from '../../deploy/control-command.ts'

export const register = registerControl('stop')
