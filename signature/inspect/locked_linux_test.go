package inspect

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/clsync/clsync/signature"
)

// encrypted makes a folder whose content is encrypted, and returns what takes its key away.
func encrypted(t *testing.T, dir string) (lock func()) {
	t.Helper()
	f, err := os.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	fd := int(f.Fd())
	arg := struct {
		unix.FscryptAddKeyArg
		raw [64]byte
	}{raw: [64]byte{1, 2, 3}}
	arg.Key_spec.Type, arg.Raw_size = unix.FSCRYPT_KEY_SPEC_TYPE_IDENTIFIER, 64
	if err := ioctl(fd, unix.FS_IOC_ADD_ENCRYPTION_KEY, unsafe.Pointer(&arg)); err != 0 {
		t.Skipf("needs fscrypt: %v", err)
	}
	policy := unix.FscryptPolicyV2{Version: 2, Contents_encryption_mode: unix.FSCRYPT_MODE_AES_256_XTS, Filenames_encryption_mode: unix.FSCRYPT_MODE_AES_256_CTS}
	copy(policy.Master_key_identifier[:], arg.Key_spec.U[:])
	if err := ioctl(fd, unix.FS_IOC_SET_ENCRYPTION_POLICY, unsafe.Pointer(&policy)); err != 0 {
		t.Skipf("needs fscrypt: %v", err)
	}
	return func() {
		t.Helper()
		top, err := os.Open(filepath.Dir(dir))
		if err != nil {
			t.Fatal(err)
		}
		defer top.Close()
		key := unix.FscryptRemoveKeyArg{Key_spec: arg.Key_spec}
		if err := ioctl(int(top.Fd()), unix.FS_IOC_REMOVE_ENCRYPTION_KEY, unsafe.Pointer(&key)); err != 0 || key.Removal_status_flags != 0 {
			t.Fatalf("remove the key: %v, flags %x", err, key.Removal_status_flags)
		}
	}
}

// TestLocked: what is in an encrypted folder without its key cannot be read. It is not gone.
func TestLocked(t *testing.T) {
	dir := t.TempDir()
	image, at := filepath.Join(dir, "img"), filepath.Join(dir, "mnt")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 64<<20), os.Mkdir(at, 0o755)); err != nil {
		t.Fatal(err)
	}
	for _, argv := range [][]string{{"mkfs.ext4", "-q", "-b", "4096", "-O", "encrypt", image}, {"mount", "-o", "loop", image, at}} {
		if out, err := exec.Command(argv[0], argv[1:]...).CombinedOutput(); err != nil {
			t.Skipf("%s: %v: %s", argv[0], err, out)
		}
	}
	defer unix.Unmount(at, unix.MNT_DETACH)
	home := filepath.Join(at, "home")
	if err := os.Mkdir(home, 0o755); err != nil {
		t.Fatal(err)
	}
	lock := encrypted(t, home)
	if err := errors.Join(os.MkdirAll(filepath.Join(home, "a/b"), 0o755), os.WriteFile(filepath.Join(home, "a/b/f"), []byte("x"), 0o644)); err != nil {
		t.Fatal(err)
	}
	r, err := OpenRoot(at, RootConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	ctx := context.Background()
	inspectPath := func(p signature.Path) signature.Inspection {
		return r.Inspect(ctx, p, signature.Signature{}, signature.Stat{})
	}
	if l := inspectPath("home/a/b/f"); l.Sig.Type != signature.File {
		t.Errorf("with its key: %+v", l)
	}
	if l := inspectPath("home/a/gone/f"); l.Err != nil || l.Sig.Type != signature.Absent {
		t.Errorf("nothing, with the key: %+v", l)
	}
	lock()
	for _, p := range []signature.Path{"home/a/gone/f", "home/a/1/2/3/4/5/6/f", "home/a/b/f", "home/a/b", "home/a", "home/never"} {
		if l := inspectPath(p); !errors.Is(l.Err, ErrLocked) {
			t.Errorf("%s without the key: %+v", p, l)
		}
	}
	var told error
	err = r.Walk(ctx, "home", func(e Entry) error {
		if e.Path != "home" {
			t.Errorf("named %s", e.Path.Quote())
		}
		told = errors.Join(told, e.Err)
		return nil
	})
	if err != nil || !errors.Is(told, ErrLocked) {
		t.Errorf("walk: %v, %v", err, told)
	}
	if l := inspectPath("none"); l.Err != nil || l.Sig.Type != signature.Absent {
		t.Errorf("beside it: %+v", l)
	}
}
