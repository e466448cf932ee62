<?php
return ['driver' => 'array', 'lifetime' => 0, 'cookie' => 'session'];
