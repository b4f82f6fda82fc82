// The declarations of the entry points that need no other package.
import 'halocksmith'
import 'halocksmith/clients'
import 'halocksmith/dashboard'
import 'halocksmith/fence'
import 'halocksmith/memory'
import 'halocksmith/rate-limit'
import 'halocksmith/store'
import 'halocksmith/testing'
