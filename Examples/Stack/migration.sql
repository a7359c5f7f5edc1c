-- This runs at each start, so each statement must be safe to repeat.
CREATE TABLE IF NOT EXISTS orders (shipped boolean DEFAULT false);
