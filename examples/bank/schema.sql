CREATE TABLE accounts (
    id      integer PRIMARY KEY,
    -- The bird prevents overdrafts. The check covers a late write from a broken connection or a
    -- crashed instance, which has the same fencing token as the current instance.
    balance bigint NOT NULL CHECK (balance >= 0),
    -- The highest fencing token that has claimed this account; NULL before the first claim.
    fence   bigint
);

CREATE TABLE transfers (
    -- The idempotency key, chosen by the client.
    key      text PRIMARY KEY,
    payer    integer NOT NULL,
    payee    integer NOT NULL,
    cents    bigint NOT NULL CHECK (cents > 0),
    -- Declined transfers are stored, too, so that a retry gets the same answer.
    approved boolean NOT NULL,
    -- For the audit: which instance wrote the row, and in which order.
    fence    bigint NOT NULL,
    seq      bigint GENERATED ALWAYS AS IDENTITY
);

-- Records a bird's decision and moves the money, in one transaction.
-- Returns the outcome and the payer's balance.
CREATE FUNCTION transfer(
    _key text, _payer integer, _payee integer, _cents bigint, _approved boolean, _fence bigint,
    OUT outcome text, OUT remaining bigint
) LANGUAGE plpgsql AS $$
DECLARE
    locked  integer;
    newest  bigint;
    earlier transfers;
BEGIN
    -- Lock in the order of the ids, so that opposite transfers can't deadlock.
    PERFORM FROM accounts WHERE id IN (_payer, _payee) ORDER BY id FOR UPDATE;
    GET DIAGNOSTICS locked = ROW_COUNT;
    SELECT balance, fence INTO remaining, newest FROM accounts WHERE id = _payer;
    IF locked < 2 THEN
        outcome := 'unknown-account';
        RETURN;
    ELSIF _fence < newest THEN
        outcome := 'fenced';
        RETURN;
    END IF;

    INSERT INTO transfers VALUES (_key, _payer, _payee, _cents, _approved, _fence)
    ON CONFLICT (key) DO NOTHING;
    IF NOT FOUND THEN
        SELECT * INTO earlier FROM transfers WHERE key = _key;
        outcome := CASE
            WHEN (earlier.payer, earlier.payee, earlier.cents) <> (_payer, _payee, _cents) THEN 'key-reused'
            WHEN earlier.approved THEN 'paid'
            ELSE 'declined'
        END;
    ELSIF _approved THEN
        UPDATE accounts SET balance = balance - _cents WHERE id = _payer RETURNING balance INTO remaining;
        UPDATE accounts SET balance = balance + _cents WHERE id = _payee;
        outcome := 'paid';
    ELSE
        outcome := 'declined';
    END IF;
END $$;

INSERT INTO accounts (id, balance) SELECT generate_series(0, 99), 10000;
