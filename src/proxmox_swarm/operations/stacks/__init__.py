"""Operations on Docker stacks and their services."""
